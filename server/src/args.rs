//! The command line of `chronik-server`.
//!
//! Server flags are taken before and after `standalone` and `start`; client commands come from
//! `chronik_cli` and keep their own flags, some of which have the same names (`topic create
//! --config retention.ms=1000`). That is why the server flags are not global in clap's sense.

use std::path::PathBuf;

use chronik_backup::BackupCommand;
use chronik_cli::doctor::DoctorArgs;
use chronik_cli::mirror::MirrorCommand;
use chronik_cli::remote::RemoteCommand;
use chronik_cli::{ClientCommand, GlobalArgs, OutputFormat};
use chronik_settings::ServerFlags;
use chronik_table_commands::TablesCommand;
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use crate::dev::DevFlags;

/// A Kafka-compatible event log that acknowledges only what is on disk.
#[derive(Debug, Parser)]
#[command(
    name = "chronik-server",
    version = VERSION_LINE,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = EXAMPLES
)]
pub(crate) struct Cli {
    /// Server flags in front of the command.
    #[command(flatten)]
    server: ServerFlags,
    /// Flags of the client commands.
    #[command(flatten, next_help_heading = "Options of client commands")]
    client: GlobalArgs,
    /// The same as --output json.
    #[arg(long, global = true, help_heading = "Options of client commands")]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
enum Command {
    /// Run a server on its own, with nothing to configure.
    Standalone(ServerFlags),
    /// Run a server from a cluster file or a server.properties.
    Start(ServerFlags),
    /// Run a cluster on this machine, for trying out and for tests.
    Dev(DevFlags),
    /// What `dev` runs for each node, and `backup drill` for its broker.
    #[command(hide = true)]
    DevNode(ServerFlags),
    /// What `--ephemeral` runs to delete its directory.
    #[command(hide = true)]
    Sweep { directory: PathBuf },
    /// What the writer of a table runs to read another engine's file.
    #[command(hide = true)]
    TryParquet { columns: Vec<i32> },
    /// What the health check of the image runs.
    #[command(hide = true)]
    Ready,
    /// Print a script that completes commands and options in your shell, such as: source <(chronik completions bash).
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Print the version.
    Version,
    #[command(flatten)]
    Client(ClientCommand),
    /// Find what has stopped, fallen behind or is at risk, and say what to do; exit with 3 on a problem.
    Doctor(DoctorArgs),
    #[command(subcommand)]
    Backup(BackupCommand),
    #[command(subcommand)]
    Mirror(MirrorCommand),
    #[command(subcommand)]
    Remote(RemoteCommand),
    #[command(flatten)]
    Tables(TablesCommand),
}

/// A command line that was understood.
#[derive(Debug)]
pub(crate) enum Invocation {
    /// Run a server.
    Serve(ServerFlags),
    /// Run a cluster on this machine.
    Dev(DevFlags),
    /// Run a server that ends with the `dev` that started it.
    DevNode(ServerFlags),
    /// Delete the directory of an ephemeral server when that has ended.
    Sweep(PathBuf),
    /// Read the columns with these ids from the Parquet file that is the input.
    TryParquet(Vec<i32>),
    /// Ask the server of this container whether it is ready.
    Ready,
    /// Make a stopped node the only voter, if the loss of data is accepted.
    Recover(ServerFlags, bool),
    /// Run a client command.
    Client(ClientCommand, GlobalArgs),
    /// Run `doctor`.
    Doctor(DoctorArgs, GlobalArgs),
    /// Run a command of `backup`.
    Backup(BackupCommand, GlobalArgs),
    /// Run a command of `mirror`.
    Mirror(MirrorCommand, GlobalArgs),
    /// Run a command of `remote`.
    Remote(RemoteCommand, GlobalArgs),
    /// Run `sql`, or a command of `table`.
    Tables(TablesCommand, GlobalArgs),
    /// Print [`completions`].
    Completions(Shell),
    /// Print [`VERSION_LINE`] behind the name of the program.
    Version,
}

/// Reads the command line of this process. Help and mistakes are printed and end the process, with
/// status 0 or 2.
pub(crate) fn parse() -> Invocation {
    if is_bare_cargo_run() {
        return Invocation::Serve(ServerFlags::default());
    }
    let matches = crate::spelling::parse(command(), std::env::args_os().collect());
    (matches.and_then(|it| understand(&it))).unwrap_or_else(|error| error.exit())
}

/// Whether `cargo run` has started this process without arguments, which means `standalone`. Started in any other way it
/// prints its help: scripts may rely on that.
pub(crate) fn is_bare_cargo_run() -> bool {
    let package = std::env::var_os("CARGO_PKG_NAME");
    std::env::args_os().len() == 1 && package.is_some_and(|name| name == env!("CARGO_PKG_NAME"))
}

/// This program as it was called, for commands that a person is to type.
pub(crate) fn program() -> String {
    let called = std::env::args_os().next().unwrap_or_default();
    called.display().to_string()
}

/// The script that completes this program, under the name by which it was called.
pub(crate) fn completions(shell: Shell) -> Vec<u8> {
    let (called, mut script) = (program(), Vec::new());
    let name = called.rsplit('/').next().unwrap_or_default();
    clap_complete::generate(shell, &mut command(), name, &mut script);
    script
}

/// Make a stopped node the only voter, after more than half of the voters are lost for good.
///
/// It works on the node's data directory and lists what may be lost. All other nodes then need empty data directories.
#[derive(Debug, Parser)]
#[command(name = "recover")]
struct Recover {
    /// Carry it out. Without this flag nothing is changed.
    #[arg(long)]
    accept_data_loss: bool,
    /// The configuration file with which the node is started.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's data directory.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Number of the node, if the file does not say it.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,
}

/// `cluster recover` stands among client commands, but only the server can read a data directory.
pub(crate) fn command() -> clap::Command {
    let root = Cli::command();
    with_yes(root.mut_subcommand("cluster", |cluster| cluster.subcommand(Recover::command())))
}

/// Gives `--yes` to the commands that delete without asking, so that a script can pass it to all that delete.
fn with_yes(command: clap::Command) -> clap::Command {
    let deletes = matches!(command.get_name(), "delete" | "prune" | "remove");
    if !deletes || command.get_arguments().any(|it| it.get_id() == "yes") {
        return command.mut_subcommands(with_yes);
    }
    let yes = clap::Arg::new("yes").long("yes").short('y');
    let yes = yes.action(clap::ArgAction::SetTrue);
    command.arg(yes.help("Has no effect: this command never asks"))
}

/// What a parsed command line asks for.
///
/// # Errors
/// Its flags do not go with its command.
pub(crate) fn understand(matches: &clap::ArgMatches) -> Result<Invocation, clap::Error> {
    let cluster = matches.subcommand_matches("cluster");
    let Some(recover) = cluster.and_then(|cluster| cluster.subcommand_matches("recover")) else {
        return invocation(Cli::from_arg_matches(matches)?);
    };
    let Recover {
        accept_data_loss,
        config,
        data_dir,
        node_id,
    } = Recover::from_arg_matches(recover)?;
    let flags = ServerFlags {
        config,
        data_dir,
        node_id,
        ..ServerFlags::default()
    };
    Ok(Invocation::Recover(
        flags.over(ServerFlags::from_arg_matches(matches)?),
        accept_data_loss,
    ))
}

fn invocation(mut cli: Cli) -> Result<Invocation, clap::Error> {
    if cli.json {
        cli.client.output = OutputFormat::Json;
    }
    match cli.command {
        Command::Standalone(flags) | Command::Start(flags) => {
            let flags = flags.over(cli.server);
            if flags.ephemeral && flags.data_dir.is_some() {
                return Err(Cli::command().error(
                    ErrorKind::ArgumentConflict,
                    "--ephemeral makes a data directory of its own: remove --data-dir, and choose the place with TMPDIR",
                ));
            }
            Ok(Invocation::Serve(flags))
        }
        Command::Dev(_) if cli.server != ServerFlags::default() => Err(Cli::command().error(
            ErrorKind::ArgumentConflict,
            "`dev` takes its flags behind the command: see `dev --help`",
        )),
        Command::Dev(flags) => Ok(Invocation::Dev(flags)),
        Command::DevNode(flags) => Ok(Invocation::DevNode(ServerFlags { is_of_dev: true, ..flags })),
        Command::Sweep { directory } => Ok(Invocation::Sweep(directory)),
        Command::TryParquet { columns } => Ok(Invocation::TryParquet(columns)),
        Command::Completions { shell } => Ok(Invocation::Completions(shell)),
        Command::Ready => Ok(Invocation::Ready),
        Command::Version => Ok(Invocation::Version),
        Command::Client(_) | Command::Doctor(_) | Command::Backup(_) | Command::Mirror(_) | Command::Remote(_) | Command::Tables(_) if cli.server != ServerFlags::default() => Err(Cli::command().error(
            ErrorKind::ArgumentConflict,
            "server flags such as --kafka-port go with `standalone` or `start`; client commands \
             find their cluster with --brokers",
        )),
        Command::Client(command) => Ok(Invocation::Client(command, cli.client)),
        Command::Doctor(args) => Ok(Invocation::Doctor(args, cli.client)),
        Command::Backup(command) => Ok(Invocation::Backup(command, cli.client)),
        Command::Mirror(command) => Ok(Invocation::Mirror(command, cli.client)),
        Command::Remote(command) => Ok(Invocation::Remote(command, cli.client)),
        Command::Tables(command) => Ok(Invocation::Tables(command, cli.client)),
    }
}

/// The commit of the sources, with `-dirty` if they differ from it, or `unknown`.
pub(crate) const COMMIT: &str = env!("BUILT_FROM");

/// Whether this is a build like `--release`, and not that of plain `cargo build`.
pub(crate) const IS_OPTIMIZED: bool = !cfg!(debug_assertions);

/// Our version, the release of Kafka whose protocol is spoken, and [`COMMIT`]. Scripts count its words, so new ones go last.
pub(crate) const VERSION_LINE: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    " (Kafka protocol 4.4) commit ",
    env!("BUILT_FROM")
);

const EXAMPLES: &str = "\
Examples:
  chronik standalone
  chronik --kafka-port 9192 --data-dir /var/lib/chronik standalone
  chronik start --config server.properties
  chronik dev --nodes 3
  echo hi | chronik produce hello
  chronik consume hello --from-beginning";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn parsed(line: &str) -> Result<Invocation, clap::Error> {
        let words = std::iter::once("chronik-server").chain(line.split_whitespace());
        let words = words.map(Into::into).collect();
        understand(&crate::spelling::parse(command(), words)?)
    }

    fn flags(line: &str) -> ServerFlags {
        match parsed(line) {
            Ok(Invocation::Serve(flags)) => flags,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn the_definition_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn server_flags_stand_on_either_side() {
        let expected = flags("standalone --kafka-port 9192 --data-dir /d --node-id 3");
        assert_eq!(expected.kafka_port, Some(9192));
        assert_eq!(expected.data_dir.as_deref(), Some(Path::new("/d")));
        assert_eq!(expected.node_id, Some(3));
        for line in [
            "--kafka-port 9192 --data-dir /d --node-id 3 standalone",
            "--kafka-port 9192 start --data-dir /d --node-id 3",
            "--kafka-port 1 standalone --kafka-port 9192 --data-dir /d --node-id 3",
        ] {
            assert_eq!(flags(line), expected, "{line}");
        }
    }

    #[test]
    fn commands_as_documented() {
        let wanted = flags("--kafka-port 9092 --metrics-port 9990 --search-port 6080 standalone");
        assert_eq!(
            (wanted.kafka_port, wanted.metrics_port),
            (Some(9092), Some(9990))
        );
        assert_eq!(wanted.search_port, Some(6080));
        let started = flags("start --config node1.toml --log-level debug --data-dir d --node-id 1");
        assert_eq!(started.config.as_deref(), Some(Path::new("node1.toml")));
        assert!(matches!(parsed("version"), Ok(Invocation::Version)));
        assert!(matches!(
            parsed("produce hello"),
            Ok(Invocation::Client(..))
        ));
        let created = parsed("topic create t --config retention.ms=1000");
        assert!(matches!(created, Ok(Invocation::Client(..))), "{created:?}");
    }

    #[test]
    fn the_spellings_of_other_tools_mean_the_same() {
        let check = |theirs, ours| {
            let [theirs, ours] = [theirs, ours].map(|it| format!("{:?}", parsed(it).unwrap()));
            assert_eq!(theirs, ours);
        };
        check("topic list --json", "topic list -o json");
        check(
            "--json mirror check --from a",
            "mirror check --from a -o json",
        );
        check("--bootstrap-server a,b doctor", "doctor -X a,b");
        check("consume --group g --topic t", "consume t -g g");
        check(
            "-X topic produce a --topic=t -- --topic",
            "-X topic produce t a -- --topic",
        );
        check(
            "topic create --topic a --replication-factor 3 --topic b",
            "topic create a b -r 3",
        );
        check(
            "group delete-offsets --topic t --group g",
            "group delete-offsets g --topic t",
        );
        check(
            "txn describe --transactional-id a",
            "transaction describe a",
        );
    }

    #[test]
    fn mistakes_are_named() {
        let check = |line: &str, hint: &str| {
            let error = parsed(line).expect_err(line);
            assert_eq!(error.exit_code(), 2, "{line}");
            assert!(error.to_string().contains(hint), "{line}: {error}");
        };
        check("standalone --kafka-prot 9092", "--kafka-port");
        check("dev --nodes 0", "1..=9");
        check("--kafka-port 1 dev", "dev --help");
        check("--data-dir d standalone --ephemeral", "TMPDIR");
        check("dev --ephemeral --data-dir d", "--data-dir");
        check("consume --topic", "--topic");
        check("topic delete --topic --internal t", "--topic");
        check("produce --topic a --topic b", "--topic");
        check("topic delete --group g", "--group");
        check("standalon", "standalone");
        check("standalone --kafka-port 70000", "70000");
        check("standalone --node-id -1", "-1");
        check("standalone --advertise 0.0.0.0", "0.0.0.0");
        check("standalone --log-level loud", "loud");
        check("--kafka-port 1 produce hello", "--brokers");
        check("produce hello --kafka-port 1", "--kafka-port");
    }
}
