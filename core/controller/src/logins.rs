//! Who can log in: the users of SCRAM (KIP-554) and the delegation tokens (KIP-48). No password is stored, only salted keys.

mod codec;
pub(crate) mod requests;

use std::sync::Arc;

use chronik_model::{Principal, mutant};
use chronik_security::sasl::{
    Accounts, Fingerprint, ScramCredential, ScramHash, Secret, TokenAccount,
};
use imbl::OrdMap;

/// The part of the image that logins are checked against.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Logins {
    /// By name, for each of [`ScramHash::ALL`].
    users: [OrdMap<String, Arc<ScramCredential>>; 2],
    tokens: OrdMap<String, Arc<DelegationToken>>,
    token_ids: OrdMap<Fingerprint, String>,
    origin: Option<Arc<Origin>>,
}

/// What a cluster keeps from its first user on, be that one of SCRAM or of PLAIN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// See [`Accounts::decoy_key`].
    pub decoy_key: Secret,
    /// Whether `--bootstrap-user` has made its user. It never makes a second one.
    pub is_bootstrapped: bool,
}

/// A delegation token. Times are milliseconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// The name that it logs in with.
    pub id: String,
    /// Whom it stands for.
    pub owner: Principal,
    /// Who has created it.
    pub requester: Principal,
    /// Who may renew it beside its owner.
    pub renewers: Vec<Principal>,
    /// When it was created.
    pub issued_ms: i64,
    /// When it ends unless it is renewed.
    pub expiry_ms: i64,
    /// When it ends at the latest.
    pub max_ms: i64,
    /// Of its HMAC.
    pub fingerprint: Fingerprint,
    /// For each of [`ScramHash::ALL`].
    pub credentials: [ScramCredential; 2],
}

/// A credential of a user that is set, or with `None` removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserChange {
    /// The user.
    pub name: String,
    /// The mechanism.
    pub hash: ScramHash,
    /// The new credential.
    pub credential: Option<ScramCredential>,
}

/// One change of [`Logins`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginRecord {
    /// A credential is set or removed.
    User(UserChange),
    /// The whole new origin.
    Origin(Origin),
    /// A token is created, or has another expiry.
    Token(Arc<DelegationToken>),
    /// The token with this id is gone.
    TokenRemoved(String),
}

impl Logins {
    /// The names that have a credential for a mechanism, in order.
    pub fn users(&self, hash: ScramHash) -> impl Iterator<Item = &str> {
        self.users[place(hash)].keys().map(String::as_str)
    }

    /// All tokens by id, also those that have expired and are not removed yet.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.tokens.values()
    }

    /// The token whose HMAC has this fingerprint.
    #[must_use]
    pub fn token_of(&self, fingerprint: Fingerprint) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(self.token_ids.get(&fingerprint)?)
    }

    /// See [`Origin::is_bootstrapped`].
    #[must_use]
    pub fn is_bootstrapped(&self) -> bool {
        self.origin.as_ref().is_some_and(|it| it.is_bootstrapped)
    }

    pub(crate) fn replay(&mut self, record: &LoginRecord) {
        match record {
            LoginRecord::User(change) => {
                let users = &mut self.users[place(change.hash)];
                match &change.credential {
                    Some(new) => users.insert(change.name.clone(), Arc::new(new.clone())),
                    None if mutant!(RemovedUserStays) => None,
                    None => users.remove(&change.name),
                };
            }
            LoginRecord::Origin(origin) => self.origin = Some(Arc::new(origin.clone())),
            LoginRecord::Token(token) => {
                self.remove_token(&token.id);
                self.token_ids.insert(token.fingerprint, token.id.clone());
                self.tokens.insert(token.id.clone(), Arc::clone(token));
            }
            LoginRecord::TokenRemoved(id) => self.remove_token(id),
        }
        // Records may give two tokens one fingerprint.
        assert!(
            self.token_ids.len() <= self.tokens.len(),
            "a fingerprint outlives its token"
        );
    }

    /// Everything as records, for a snapshot.
    pub(crate) fn records(&self) -> impl Iterator<Item = LoginRecord> {
        let users = ScramHash::ALL.into_iter().flat_map(|hash| {
            let users = self.users[place(hash)].iter();
            users.map(move |(name, credential)| UserChange {
                name: name.clone(),
                hash,
                credential: Some(ScramCredential::clone(credential)),
            })
        });
        let origin = self.origin.as_deref().cloned().map(LoginRecord::Origin);
        origin
            .into_iter()
            .chain(users.map(LoginRecord::User))
            .chain(self.tokens().cloned().map(LoginRecord::Token))
    }

    fn remove_token(&mut self, id: &str) {
        if let Some(token) = self.tokens.remove(id) {
            self.token_ids.remove(&token.fingerprint);
        }
    }
}

impl Accounts for Logins {
    fn user(&self, hash: ScramHash, name: &str) -> Option<&ScramCredential> {
        self.users[place(hash)].get(name).map(Arc::as_ref)
    }

    fn token(&self, hash: ScramHash, id: &str) -> Option<TokenAccount<'_>> {
        self.tokens.get(id).map(|token| TokenAccount {
            owner: &token.owner,
            fingerprint: token.fingerprint,
            credential: &token.credentials[place(hash)],
            expiry_ms: token.expiry_ms,
        })
    }

    fn decoy_key(&self) -> &[u8] {
        self.origin.as_ref().map_or(&[], |it| it.decoy_key.expose())
    }

    fn usual_iterations(&self, hash: ScramHash) -> Option<u32> {
        let first = self.users[place(hash)].get_min();
        first.map(|(_, credential)| credential.iterations)
    }
}

const fn place(hash: ScramHash) -> usize {
    match hash {
        ScramHash::Sha256 => 0,
        ScramHash::Sha512 => 1,
    }
}
