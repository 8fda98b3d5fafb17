//! Delegation tokens (KIP-48). People name a token by its id, so that its password stays off the command line.

use std::convert::identity;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, described, parse_period_ms};
use chronik_client_core::calls::{self, DescribedDelegationToken};
use chronik_model::calendar;
use clap::Args;
use serde::Serialize;

use super::{not_found, settle};

/// What a new token is like.
#[derive(Debug, Clone, Args)]
pub struct NewToken {
    /// Whom it stands for, such as User:ann [default: you].
    #[arg(long, alias = "owner-principal", value_name = "PRINCIPAL")]
    owner: Option<String>,
    /// Who else may renew it; repeatable.
    #[arg(long, alias = "renewer-principal", value_name = "PRINCIPAL")]
    renewer: Vec<String>,
    /// For how long it can be renewed, such as 12h or 7d [default: delegation.token.max.lifetime.ms].
    #[arg(long = "max-lifetime", value_name = "DURATION", value_parser = parse_period_ms)]
    max_lifetime_ms: Option<i64>,
}

described! {
    /// A delegation token.
    #[derive(Debug, Serialize)]
    pub struct Token {
        /// Its id, which is the user name for SCRAM.
        pub token: String,
        /// Whom it stands for.
        pub owner: String,
        /// Who else may renew it.
        pub renewers: Vec<String>,
        /// When it ends without a renewal.
        pub expires: String,
        /// When it ends at the latest.
        pub renewable_until: String,
        /// Its secret.
        #[serde(skip)]
        pub hmac: Bytes,
    }
}

impl Token {
    /// The password for SCRAM.
    #[must_use]
    pub fn password(&self) -> String {
        BASE64_STANDARD.encode(&self.hmac)
    }

    /// Lets it expire after this period from now, or after the broker's.
    ///
    /// # Errors
    /// As [`list`].
    pub fn renew(self, client: &mut Client, period_ms: Option<i64>) -> ClientResult<Self> {
        let call = calls::renew_token(self.hmac.clone(), period_ms.unwrap_or(-1));
        let expires = calendar::format(settle(client, "renew the token", &call, identity)?);
        Ok(Self { expires, ..self })
    }

    /// Ends it now.
    ///
    /// # Errors
    /// As [`list`].
    pub fn expire(&self, client: &mut Client) -> ClientResult<()> {
        let call = calls::expire_token(self.hmac.clone());
        settle(client, "expire the token", &call, identity)
    }
}

/// Creates a token.
///
/// # Errors
/// As [`list`], and [`ClientError::Usage`] for a principal without a type.
pub fn create(client: &mut Client, new: &NewToken) -> ClientResult<Token> {
    let owner = new.owner.as_deref().map(principal).transpose()?;
    let renewers: ClientResult<Vec<_>> = new.renewer.iter().map(|it| principal(it)).collect();
    let call = calls::create_token(owner, &renewers?, new.max_lifetime_ms.unwrap_or(-1));
    let token = token_of(settle(client, "create a token", &call, identity)?);
    let renewers = new.renewer.clone();
    Ok(Token { renewers, ..token })
}

/// The tokens that the client may see, by owner.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`].
pub fn list(client: &mut Client) -> ClientResult<Vec<Token>> {
    let all = settle(
        client,
        "list the tokens",
        &calls::describe_tokens(),
        identity,
    )?;
    let mut all = Vec::from_iter(all.into_iter().map(token_of));
    all.sort_unstable_by(|a, b| (&a.owner, &a.token).cmp(&(&b.owner, &b.token)));
    Ok(all)
}

/// The token with this id.
///
/// # Errors
/// As [`list`], also if that lacks it.
pub fn find(client: &mut Client, id: &str) -> ClientResult<Token> {
    let found = list(client)?.into_iter().find(|it| it.token == id);
    let why = "it is not there, or you may not see it";
    found.ok_or_else(|| not_found("find the token", why, ". See the ids with: token list"))
}

fn principal(text: &str) -> ClientResult<(&str, &str)> {
    let why = || format!("a principal has a type and a name: write User:{text}");
    text.split_once(':')
        .ok_or_else(|| ClientError::Usage(why()))
}

fn token_of(token: DescribedDelegationToken) -> Token {
    let renewers =
        (token.renewers.iter()).map(|it| format!("{}:{}", it.principal_type, it.principal_name));
    Token {
        token: token.token_id.to_string(),
        owner: format!("{}:{}", token.principal_type, token.principal_name),
        renewers: renewers.collect(),
        expires: calendar::format(token.expiry_timestamp),
        renewable_until: calendar::format(token.max_timestamp),
        hmac: token.hmac,
    }
}
