//! Options of the `config` commands that change something.

use clap::Args;

/// How a change is made.
#[derive(Debug, Clone, Copy, Args)]
pub struct ChangeArgs {
    /// Change nothing: say when the change would count, and what it would do to stored records.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before a change that deletes records. Scripts are never asked.
    #[arg(long, short)]
    pub yes: bool,
}

/// Arguments of `config revert`.
#[derive(Debug, Clone, Args)]
pub struct RevertArgs {
    /// The number of the change, as `config history` shows it.
    #[arg(value_name = "CHANGE")]
    pub change: u64,
    /// Set the old values also where a key has changed since.
    #[arg(long)]
    pub force: bool,
    /// How to go about it.
    #[command(flatten)]
    pub manner: ChangeArgs,
}
