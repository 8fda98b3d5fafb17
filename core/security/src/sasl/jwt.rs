//! Which JSON Web Tokens (RFC 7519) are accepted.
//!
//! `ring` checks the signatures, and `serde_json` reads the claims. `jsonwebtoken` 12 would bring a second library of cryptography,
//! as it has no provider for `ring`. And it checks a token's times by the system's clock, which a core must not read.

use serde_json::{Map, Value};

use super::KeySet;
use super::jwks::decode;
use crate::groups::Groups;

/// The header is parsed before anything is known of the sender. The claims are parsed once the signature is right.
const MAX_HEADER_BYTES: usize = 8 << 10;
/// Each value takes far more memory than its text.
const MAX_HEADER_VALUES: usize = 64;

/// What the tokens of a listener must say (KIP-768).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// The `iss` that a token must have, if any.
    pub issuer: Option<String>,
    /// A token must name one of these in `aud`. Without any, its `aud` is not looked at.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    pub subject_claim: String,
    /// The claim with the user's groups.
    pub groups_claim: String,
    /// How far the clocks of issuer and server may differ, in milliseconds.
    pub skew_ms: i64,
}

/// Why a token is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    /// It is no signed JWT.
    #[error("the token is no JWT of three parts with a header that is understood")]
    Malformed,
    /// It is unsigned, or signed with a shared secret.
    #[error("the token is unsigned, or its algorithm is none of RS*, PS*, ES256, ES384 and EdDSA")]
    Algorithm,
    /// The issuer's keys have none with its `kid`.
    #[error("the token names a key that sasl.oauthbearer.jwks.endpoint.url does not have")]
    UnknownKey,
    /// It was changed, or signed by somebody else.
    #[error("the token's signature is wrong")]
    Signature,
    /// Its `iss` is another one.
    #[error("the token's issuer is not sasl.oauthbearer.expected.issuer")]
    Issuer,
    /// Its `aud` is another one.
    #[error("the token's audience is not in sasl.oauthbearer.expected.audience")]
    Audience,
    /// Its `exp` has passed.
    #[error("the token has expired")]
    Expired,
    /// Its `iat` or `nbf` is to come.
    #[error("the token is not valid yet: compare the clocks of server and issuer")]
    Early,
    /// This claim is missing, or is no time.
    #[error("the token has no time in the claim {0}")]
    Time(&'static str),
    /// It names nobody.
    #[error("the token has no text in the claim that sasl.oauthbearer.sub.claim.name names")]
    Subject,
}

impl JwtRules {
    /// The user of a token, its groups, and the end of the session in milliseconds since the epoch.
    ///
    /// # Errors
    /// The first rule that the token breaks.
    pub fn check(
        &self,
        token: &str,
        keys: &KeySet,
        now_ms: i64,
    ) -> Result<(String, Groups, i64), JwtError> {
        let claims = signed_claims(token, keys)?;
        let text = |name: &str| claims.get(name).and_then(Value::as_str);
        if self.issuer.is_some() && text("iss") != self.issuer.as_deref() {
            return Err(JwtError::Issuer);
        }
        if !self.audiences.is_empty() && !self.is_audience(claims.get("aud")) {
            return Err(JwtError::Audience);
        }
        let time = |name| {
            claims
                .get(name)
                .and_then(millis)
                .ok_or(JwtError::Time(name))
        };
        let (expiry, mut start) = (time("exp")?, time("iat")?);
        if claims.contains_key("nbf") {
            start = start.max(time("nbf")?);
        }
        let latest = expiry.saturating_add(self.skew_ms);
        if latest <= now_ms {
            return Err(JwtError::Expired);
        }
        if start.saturating_sub(self.skew_ms) > now_ms {
            return Err(JwtError::Early);
        }
        let subject = text(&self.subject_claim).map(str::trim);
        let subject = subject.filter(|it| !it.is_empty());
        // A token that only the skew lets in has the rest of the skew.
        let until_ms = if expiry > now_ms { expiry } else { latest };
        let subject = subject.ok_or(JwtError::Subject)?.to_owned();
        Ok((subject, self.groups(&claims), until_ms))
    }

    fn groups(&self, claims: &Map<String, Value>) -> Groups {
        let name = self.groups_claim.as_str();
        // Entra ID leaves out a long list, and says so in one of these ways.
        let is_left_out = || {
            (claims.get("_claim_names")).is_some_and(|it| it.get(name).is_some())
                || (name == "groups" && claims.contains_key("hasgroups"))
        };
        match claim(claims, name) {
            None | Some(Value::Null) if is_left_out() => Groups::Unknown,
            None | Some(Value::Null) => Groups::None,
            // RFC 8693, 4.2.
            Some(Value::String(all)) if matches!(name, "scope" | "scp") => {
                Groups::of(all.split_ascii_whitespace())
            }
            Some(Value::String(text)) if may_be_list(text) => Groups::Unknown,
            Some(Value::String(one)) => Groups::of([one.as_str()]),
            Some(Value::Array(all)) if all.iter().all(Value::is_string) => {
                Groups::of(all.iter().filter_map(Value::as_str))
            }
            Some(_) => Groups::Unknown,
        }
    }

    fn is_audience(&self, claim: Option<&Value>) -> bool {
        let is_expected = |it: &Value| self.audiences.iter().any(|own| it.as_str() == Some(own));
        match claim {
            None => false,
            Some(Value::Array(several)) => several.iter().any(is_expected),
            Some(one) => is_expected(one),
        }
    }
}

/// A dot of the path leads into an object, or is a part of a name. The longest name comes first.
fn claim<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.rmatch_indices('.').find_map(|(at, _)| {
            let (name, rest) = path.split_at(at);
            claim(claims.get(name)?.as_object()?, rest.strip_prefix('.')?)
        })
    })
}

/// Some issuers join groups into one string. Taken for one group, it would escape their denials. Taken for several, a
/// group `x ops` would have the rights of `ops`.
fn may_be_list(text: &str) -> bool {
    let is_separator = |it: char| it == ',' || it.is_whitespace();
    text.starts_with('[')
        || text.contains(';')
        || (text.contains(is_separator) && !is_one_distinguished_name(text))
}

/// Such as `CN=Domain Admins,CN=Users,DC=com`. A second name would bring the first attribute back, or a space in the last part.
fn is_one_distinguished_name(text: &str) -> bool {
    let parts = text.split(',').map(|part| {
        let (key, value) = part.split_once('=')?;
        let is_plain = key.chars().all(char::is_alphanumeric) && !value.contains('=');
        is_plain.then_some((key, value))
    });
    let parts = Option::<Vec<_>>::from_iter(parts).unwrap_or_default();
    let [(first, _), .., (_, last)] = parts[..] else {
        return false;
    };
    let is_first = |it: &&(&str, &str)| it.0.eq_ignore_ascii_case(first);
    let mut parents = parts.iter().skip_while(is_first).peekable();
    parents.peek().is_some()
        && !parents.any(|it| is_first(&it))
        && !last.contains(char::is_whitespace)
}

/// Keys and addresses in the header (`jwk`, `jku`, `x5u`) are never used.
fn signed_claims(token: &str, keys: &KeySet) -> Result<Map<String, Value>, JwtError> {
    let object = |json: Vec<u8>| serde_json::from_slice::<Map<String, Value>>(&json).ok();
    let values = |json: &[u8]| json.iter().filter(|it| b",[{".contains(it)).count();
    let (signed, signature) = token.rsplit_once('.').ok_or(JwtError::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(JwtError::Malformed)?;
    let header = Some(header)
        .filter(|header| header.len() <= MAX_HEADER_BYTES)
        .and_then(decode)
        .filter(|header| values(header) <= MAX_HEADER_VALUES)
        .and_then(object)
        .filter(|header| !header.contains_key("crit"))
        .ok_or(JwtError::Malformed)?;
    let text = |name| header.get(name).and_then(Value::as_str);
    let key = (text("alg").ok_or(JwtError::Malformed)?, text("kid"));
    let signature = decode(signature).ok_or(JwtError::Malformed)?;
    keys.verify(key, signed.as_bytes(), &signature)?;
    decode(claims).and_then(object).ok_or(JwtError::Malformed)
}

/// Times are seconds, and may have a fraction.
fn millis(seconds: &Value) -> Option<i64> {
    let time = std::time::Duration::try_from_secs_f64(seconds.as_f64()?).ok()?;
    Some(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
}
