//! `token create|list|renew|expire`. An id may begin with a hyphen.

use chronik_admin::tokens::{self, NewToken, Token};
use chronik_client::{Client, ClientResult, parse_period_ms};
use clap::Subcommand;

use crate::output::Output;
use crate::table::Table;
use crate::terminal::{Confirmation, Prompt};

/// What to do with delegation tokens.
#[derive(Debug, Clone, Subcommand)]
pub enum TokenCommand {
    /// Create a token, and print its password. Clients use it with SCRAM and tokenauth=true.
    Create(NewToken),
    /// List the tokens that you may see, without their passwords.
    List,
    /// Put off the expiry of a token.
    Renew {
        /// Its id.
        #[arg(allow_hyphen_values = true)]
        token: String,
        /// Counted from now, such as 12h [default and most: delegation.token.expiry.time.ms].
        #[arg(long, value_name = "DURATION", value_parser = parse_period_ms)]
        period: Option<i64>,
    },
    /// End a token now. Open connections stay until their session ends.
    Expire {
        /// Its id.
        #[arg(allow_hyphen_values = true)]
        token: String,
        #[command(flatten)]
        confirm: Confirmation,
    },
}

/// Runs a `token` command.
pub(crate) fn run(
    command: &TokenCommand,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    match command {
        TokenCommand::Create(new) => {
            let made = [tokens::create(client, new)?];
            Ok(Table::of(&made).column("password", Token::password).into())
        }
        TokenCommand::List => Ok(Table::of(&tokens::list(client)?).into()),
        TokenCommand::Renew { token, period } => {
            Ok(Table::of(&[tokens::find(client, token)?.renew(client, *period)?]).into())
        }
        TokenCommand::Expire { token, confirm } => {
            let found = [tokens::find(client, token)?];
            let (plan, warning) = (Table::of(&found).into(), "This token will stop working.");
            confirm.run(prompt, plan, warning, || found[0].expire(client))
        }
    }
}
