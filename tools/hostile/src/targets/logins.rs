//! What a stranger sends to a listener with SASL, and the texts that logins are set up with.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_model::rng::Rng;
use chronik_model::{Mono, Now, Principal};
use chronik_node::{
    Caller, CallerStep, FrameLimits, FrameReader, LoginRules, LoginServer, Records, Verdict,
};
use chronik_security::sasl::{
    Accounts, Credentials, Entropy, JwtRules, KeySet, LoginModule, Mechanism, PlainUsers,
    ScramCredential, ScramHash, TokenAccount, jaas_sections,
};

use crate::chance::{one_in, pick};
use crate::mutate::mutate;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, four_times, handled};

/// An input is the frames of one connection. Nobody but the one user may get in.
#[derive(Debug)]
pub(super) struct Logins {
    rules: Arc<LoginRules>,
    keys: KeySet,
    credentials: [ScramCredential; 2],
    /// The frames of a whole login by each mechanism, without their lengths.
    samples: Vec<Vec<Bytes>>,
}

/// An input is a login module, a JAAS file or a JWKS document.
#[derive(Debug)]
pub(super) struct Texts;

impl Logins {
    pub(super) fn new() -> Self {
        let salt = |hash| ScramCredential::of_password(hash, b"secret", &[1; 32], 4096);
        let mut logins = Self {
            rules: Arc::new(LoginRules {
                mechanisms: Mechanism::ALL.map(|it| (it, Some(1))).into(),
                plain: PlainUsers::of(&LoginModule::parse(MODULE).expect("it is a module")),
                jwt: JwtRules {
                    issuer: None,
                    audiences: Vec::new(),
                    subject_claim: "sub".to_owned(),
                    groups_claim: "groups".to_owned(),
                    skew_ms: 0,
                },
                max_frame_bytes: FrameLimits::BEFORE_AUTHENTICATION.max_frame_bytes,
                failure_delay_ms: 0,
            }),
            keys: KeySet::parse(KEYS.as_bytes()).expect("it has a key"),
            credentials: ScramHash::ALL.map(salt),
            samples: Vec::new(),
        };
        logins.samples = Mechanism::ALL.map(|it| logins.sample(it)).into();
        logins
    }

    /// A login server with the same seed makes the same challenge, so the frames fit it too.
    fn sample(&self, mechanism: Mechanism) -> Vec<Bytes> {
        let own = Credentials::password(mechanism, USER, "secret");
        let own = own.unwrap_or_else(|_| Credentials::bearer(TOKEN, BTreeMap::new()));
        let (mut caller, mut server) = (Caller::new(own, [2; 32]), self.server());
        let (mut next, mut frames) = (caller.begin(Mono(0)), Vec::new());
        while let Some(frame) = next.take().map(|frame| frame.slice(4..)) {
            let (Verdict::Reply(reply) | Verdict::Admit(reply, _)) = server(&frame) else {
                panic!("{mechanism} refuses its own user");
            };
            if let Ok(CallerStep::Send(frame)) = caller.take(Mono(0), &reply.slice(4..)) {
                next = Some(frame);
            }
            frames.push(frame);
        }
        frames
    }

    fn server(&self) -> impl FnMut(&Bytes) -> Verdict {
        let (mut server, mut entropy) = (
            LoginServer::new(Arc::clone(&self.rules)),
            Entropy::new([3; 32]),
        );
        let records = Records {
            accounts: self,
            token_key: None,
            keys: &self.keys,
        };
        move |frame| server.take(Now::default(), frame, records, &mut entropy).0
    }
}

impl Accounts for Logins {
    fn user(&self, hash: ScramHash, name: &str) -> Option<&ScramCredential> {
        let place = usize::from(hash == ScramHash::Sha512);
        (name == USER).then_some(&self.credentials[place])
    }

    fn token(&self, _hash: ScramHash, _id: &str) -> Option<TokenAccount<'_>> {
        None
    }

    fn decoy_key(&self) -> &[u8] {
        b"decoy"
    }

    fn usual_iterations(&self, _hash: ScramHash) -> Option<u32> {
        None
    }
}

impl Target for Logins {
    fn name(&self) -> &'static str {
        "logins"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let mut input = Vec::new();
        for frame in pick(rng, &self.samples) {
            let mut frame = frame.to_vec();
            if one_in(rng, 2) {
                let other = pick(rng, &self.samples);
                let other = pick(rng, other);
                mutate(rng, &mut frame, other);
            }
            input.extend(u32::try_from(frame.len()).unwrap_or(0).to_be_bytes());
            input.extend(frame);
        }
        input
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        handled(|| {
            let (mut rest, mut server, mut is_in) = (BytesMut::from(input), self.server(), false);
            let mut reader = FrameReader::new(FrameLimits::BEFORE_AUTHENTICATION);
            while let Ok(Some(frame)) = reader.next(&mut rest) {
                match server(&frame) {
                    Verdict::Admit(_, it) if it.principal == Principal::user(USER) => is_in = true,
                    Verdict::Admit(_, it) => return Err(format!("{} got in", it.principal)),
                    Verdict::Serve if !is_in && !frame.starts_with(&API_VERSIONS) => {
                        return Err("a request of a stranger is served".to_owned());
                    }
                    Verdict::Serve | Verdict::Ignore | Verdict::Reply(_) | Verdict::Refuse(_) => {}
                }
            }
            Ok(is_in)
        })
    }
}

impl Target for Texts {
    fn name(&self) -> &'static str {
        "login-texts"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let mut text = pick(rng, &[MODULE, FILE, KEYS]).as_bytes().to_vec();
        if !one_in(rng, 8) {
            mutate(rng, &mut text, FILE.as_bytes());
        }
        text
    }

    fn allowance(&self, length: usize) -> u64 {
        // They are the operator's, and each of their bytes may become a token or a value of JSON.
        32 * four_times(length) + CONSTANT_BYTES
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let text = String::from_utf8_lossy(input);
        handled(|| {
            let is_jaas = LoginModule::parse(&text).is_ok() | jaas_sections(&text).is_ok();
            Ok(is_jaas | KeySet::parse(input).is_ok())
        })
    }
}

const API_VERSIONS: [u8; 2] = [0, 18];
const USER: &str = "bob";
const MODULE: &str = r#"a.Module required user_bob="secret" other='\101\n';"#;
const FILE: &str = "// One\nKafkaServer { a.B optional /* two */ c=d; e.F required; };";
/// [`TOKEN`] is signed with its key, for [`USER`], and valid in the first seconds of 1970.
const KEYS: &str = r#"{"keys": [{"kty": "EC", "crv": "P-256", "x": "56d3iL3LCSLbn9C36BeEaT26opx2HKE-AUI1UU0fQBc", "y": "fTFPamgBebRHtzsdxIOAgR1JPNMJEBwHCJDGyxUrvvM", "kid": "ES256", "use": "sig"}]}"#;
const TOKEN: &str = "eyJhbGciOiAiRVMyNTYiLCAidHlwIjogIkpXVCIsICJraWQiOiAiRVMyNTYifQ.eyJzdWIiOiAiYm9iIiwgImlhdCI6IDAsICJleHAiOiA5fQ.qj0x9wwUQpbbo8YSLyjPwS3iduL7T7lUwWgrGzNBtpipA6f5G7J9sjgqrvqcFy22wOHOsQaoQ3LQyYTV24UH-A";
