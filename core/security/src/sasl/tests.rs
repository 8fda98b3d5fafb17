//! Both sides of each mechanism against each other, and messages that no honest side sends.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use chronik_model::Principal;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;

const SHA_256: Mechanism = Mechanism::Scram(ScramHash::Sha256);
const NOW_S: i64 = 1_000_000;

#[derive(Debug)]
struct Server {
    plain: PlainUsers,
    /// Of the user `a,l=ice`, and of her token `id`.
    credentials: [ScramCredential; 2],
    owner: Principal,
    key: TokenKey,
    jwt: JwtRules,
    keys: KeySet,
    now_ms: i64,
}

impl Accounts for Server {
    fn user(&self, _hash: ScramHash, name: &str) -> Option<&ScramCredential> {
        (name == self.owner.name).then_some(&self.credentials[0])
    }

    fn token(&self, _hash: ScramHash, id: &str) -> Option<TokenAccount<'_>> {
        (id == "id").then(|| TokenAccount {
            owner: &self.owner,
            fingerprint: TokenKey::new("key").unwrap().fingerprint(id),
            credential: &self.credentials[1],
            expiry_ms: NOW_S * 1000 + 1,
        })
    }

    fn decoy_key(&self) -> &[u8] {
        b"decoy"
    }

    fn usual_iterations(&self, _hash: ScramHash) -> Option<u32> {
        Some(4096)
    }
}

impl Server {
    fn new() -> Self {
        let (key, hash) = (TokenKey::new("key").unwrap(), ScramHash::Sha256);
        let x = BASE64_URL_SAFE_NO_PAD.encode(signer(1).public_key());
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": x}]});
        let module = LoginModule::parse(r#"M required password="own" user_bob="secret";"#);
        Self {
            plain: PlainUsers::of(&module.unwrap()),
            credentials: [
                ScramCredential::of_password(hash, b"secret", &[7; 32], 4096),
                key.credential("id", hash),
            ],
            owner: Principal::user("a,l=ice"),
            key,
            jwt: JwtRules {
                issuer: Some("issuer".to_owned()),
                audiences: vec!["kafka".to_owned()],
                subject_claim: "sub".to_owned(),
                groups_claim: "groups".to_owned(),
                skew_ms: 30_000,
            },
            keys: KeySet::parse(keys.to_string().as_bytes()).unwrap(),
            now_ms: NOW_S * 1000,
        }
    }

    fn step(&self, login: &mut ServerLogin, message: &[u8]) -> Result<Step, Refusal> {
        let checks = Checks {
            plain: &self.plain,
            accounts: self,
            token_key: Some(&self.key),
            jwt: &self.jwt,
            keys: &self.keys,
            now_ms: self.now_ms,
        };
        login.step(message, &checks, &mut Entropy::new([1; 32]))
    }

    /// A whole login, in which `change` may alter each message of the client.
    fn log_in(&self, with: &Credentials, change: fn(String) -> String) -> Result<String, Refusal> {
        let mut server = ServerLogin::new(with.mechanism());
        let (mut client, mut message) = ClientLogin::begin(with, [2; 32]);
        loop {
            let changed = change(String::from_utf8(message).unwrap());
            match self.step(&mut server, changed.as_bytes())? {
                Step::Challenge(challenge) => message = client.step(&challenge).unwrap().unwrap(),
                Step::Doomed(challenge, refusal) => {
                    assert!(client.step(&challenge).is_err());
                    assert_eq!(self.step(&mut server, changed.as_bytes()), Err(refusal));
                    return Err(refusal);
                }
                Step::Done(last, admitted) => {
                    assert_eq!(client.step(&last), Ok(None));
                    return Ok(admitted.principal.name.into_owned());
                }
            }
        }
    }
}

fn signer(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

#[test]
fn only_the_right_password_logs_in() {
    let server = Server::new();
    let check = |mechanism, name: &str, password, expected: Option<Refusal>| {
        let with = Credentials::password(mechanism, name, password).unwrap();
        let expected = expected.map_or_else(|| Ok(name.to_owned()), Err);
        assert_eq!(server.log_in(&with, |same| same), expected, "{name}");
    };
    for (mechanism, name) in [(Mechanism::Plain, "bob"), (SHA_256, "a,l=ice")] {
        check(mechanism, name, "secret", None);
        check(mechanism, name, "secre", Some(Refusal::WrongPassword));
        check(mechanism, "eve", "secret", Some(Refusal::UnknownUser));
    }
}

#[test]
fn nobody_becomes_somebody_else() {
    let server = Server::new();
    let bob = Credentials::password(Mechanism::Plain, "bob", "secret").unwrap();
    let alice = Credentials::password(SHA_256, "a,l=ice", "secret").unwrap();
    assert!(server.log_in(&bob, |it| format!("bob{it}")).is_ok());
    let other = Err(Refusal::OtherIdentity);
    assert_eq!(server.log_in(&bob, |it| format!("root{it}")), other);
    assert_eq!(
        server.log_in(&alice, |it| it.replace("n,,", "n,a=root,")),
        other
    );
    let longer = server.log_in(&alice, |it| it.replace("biws,r=", "biws,r=x"));
    assert_eq!(longer, Err(Refusal::WrongNonce));
}

#[test]
fn an_unknown_user_has_the_same_salt_each_time() {
    let server = Server::new();
    let challenge = |name: &str| {
        let message = format!("n,,n={name},r=x");
        match server.step(&mut ServerLogin::new(SHA_256), message.as_bytes()) {
            Ok(Step::Challenge(challenge)) => challenge,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(challenge("eve"), challenge("eve"));
    assert_ne!(challenge("eve"), challenge("mallory"));
    assert_eq!(challenge("eve").len(), challenge("a=2Cl=3Dice").len());
}

#[test]
fn a_client_believes_no_server_without_the_password() {
    let with = Credentials::password(SHA_256, "alice", "secret").unwrap();
    let begin = || ClientLogin::begin(&with, [0; 32]).0;
    let challenge = |iterations: u32| format!("r={}x,s=AAAA,i={iterations}", "0".repeat(25));
    let mut login = begin();
    assert!(login.step(challenge(4096).as_bytes()).is_ok());
    assert_eq!(login.step(b"v=AAAA"), Err(ClientLoginError::Impostor));
    assert_eq!(
        begin().step(b"r=x,s=AAAA,i=4096"),
        Err(ClientLoginError::Impostor)
    );
    assert_eq!(
        begin().step(challenge(1).as_bytes()),
        Err(ClientLoginError::Iterations(1))
    );
    assert_eq!(begin().step(b""), Err(ClientLoginError::Malformed));
}

#[test]
fn a_delegation_token_stands_for_its_owner_while_it_and_its_key_last() {
    let mut server = Server::new();
    let hmac = BASE64_STANDARD.encode(server.key.hmac("id").expose());
    let text = format!(r#"M required username=id password="{hmac}" tokenauth=true;"#);
    let with = Credentials::of_module(SHA_256, &LoginModule::parse(&text).unwrap()).unwrap();
    assert_eq!(server.log_in(&with, |it| it).unwrap(), "a,l=ice");
    server.now_ms += 1;
    assert_eq!(server.log_in(&with, |it| it), Err(Refusal::ExpiredToken));
    server.key = TokenKey::new("other").unwrap();
    assert_eq!(server.log_in(&with, |it| it), Err(Refusal::UnknownToken));
}

#[test]
fn a_bearer_token_must_keep_every_rule() {
    let server = Server::new();
    let check = |seed, (name, value): (&str, Value), expected: Option<JwtError>| {
        let mut header = json!({"alg": "EdDSA", "kid": "k"});
        let mut claims = json!({"sub": "carol", "iss": "issuer", "aud": "kafka", "iat": NOW_S, "exp": NOW_S + 9});
        let is_of_header = ["alg", "kid", "crit"].contains(&name);
        (if is_of_header {
            &mut header
        } else {
            &mut claims
        })[name] = value.clone();
        let parts = [header, claims].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string()));
        let signed = parts.join(".");
        let signature = BASE64_URL_SAFE_NO_PAD.encode(signer(seed).sign(signed.as_bytes()));
        let with = Credentials::bearer(&format!("{signed}.{signature}"), BTreeMap::new());
        let expected = expected.map_or_else(|| Ok("carol".to_owned()), |it| Err(Refusal::Jwt(it)));
        assert_eq!(server.log_in(&with, |it| it), expected, "{name}: {value}");
    };
    check(1, ("aud", json!(["other", "kafka"])), None);
    check(1, ("exp", json!(NOW_S - 29)), None);
    check(2, ("sub", json!("carol")), Some(JwtError::Signature));
    for (name, value, expected) in [
        ("alg", json!("none"), JwtError::Algorithm),
        ("alg", json!("HS256"), JwtError::Algorithm),
        ("alg", json!("ES256"), JwtError::Signature),
        ("kid", json!("other"), JwtError::UnknownKey),
        ("crit", json!(["x"]), JwtError::Malformed),
        ("iss", json!("other"), JwtError::Issuer),
        ("aud", json!("other"), JwtError::Audience),
        ("aud", json!([]), JwtError::Audience),
        ("exp", json!(NOW_S - 30), JwtError::Expired),
        ("exp", Value::Null, JwtError::Time("exp")),
        ("iat", json!(NOW_S + 31), JwtError::Early),
        ("nbf", json!(NOW_S + 31), JwtError::Early),
        ("sub", json!(" "), JwtError::Subject),
    ] {
        check(1, (name, value), Some(expected));
    }
    let symmetric = br#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#;
    assert_eq!(KeySet::parse(symmetric), Ok(KeySet::default()));
    assert_eq!(KeySet::parse(b"[]"), Err(KeySetError));
}

#[test]
fn jaas_is_read_as_java_reads_it() {
    let check = |text: &str, expected: Result<&str, JaasError>| {
        let found = LoginModule::parse(text).map(|it| it.options["a"].clone());
        assert_eq!(found, expected.map(str::to_owned), "{text}");
    };
    check(r#"x.Y required a="b;\"c\\\101";"#, Ok(r#"b;"c\A"#));
    check("x.Y /** c **/ REQUIRED // d\n a = 'b//c' ;", Ok("b//c"));
    check("x.Y optional a=b-c_1;", Ok("b-c_1"));
    check("", Err(JaasError::NoModule));
    check("x.Y a=b;", Err(JaasError::Flag));
    check("x.Y required a=b", Err(JaasError::Unfinished));
    check("x.Y required a=b c;", Err(JaasError::Option(2)));
    check("x.Y required a=\"b;", Err(JaasError::Quote));
    check(
        "x.Y required; x.Z required;",
        Err(JaasError::SeveralModules),
    );
    let file = jaas_sections("a.KafkaServer { x.Y required a=b; x.Z required; }; C { };").unwrap();
    assert_eq!((file["a.KafkaServer"].len(), file["C"].len()), (2, 0));
    assert_eq!(jaas_sections("A { x.Y required;"), Err(JaasError::Section));
}

#[test]
fn secrets_are_not_printed() {
    let module = LoginModule::parse("M required username=u password=hunter2;").unwrap();
    let with = Credentials::of_module(SHA_256, &module).unwrap();
    let shown = format!("{module:?} {:?}", ClientLogin::begin(&with, [0; 32]).0);
    assert!(
        shown.contains("***") && !shown.contains("hunter2"),
        "{shown}"
    );
}
