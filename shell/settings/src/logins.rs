//! Which listeners have SASL, how their clients log in, and how this node logs in at other nodes.

mod issuer;
mod java;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_model::config::broker_key;
use chronik_model::{IntoBTree, Principal};
use chronik_node::LoginRules;
use chronik_security::authorizer::Authorizer;
use chronik_security::sasl::{Credentials, JwtRules, LoginModule, Mechanism, PlainUsers};

use super::failure::ConfigFailure;
use super::listeners::{self, items};
use super::network::Network;
use super::settings::{Setting, Settings};
use super::{BROKER_LISTENER, Given, ServerConfig};
use issuer::ALLOWED_URLS;
pub use issuer::{Issuer, KeySource};
use java::JavaOptions;

/// The SASL settings of all ports.
#[derive(Debug, Clone, Default)]
pub struct LoginConfig {
    /// The listeners with SASL by their index, each with the issuer of its bearer tokens if it takes any.
    pub listeners: BTreeMap<usize, (Arc<LoginRules>, Option<Issuer>)>,
    /// The one that `http.listener.name` names.
    pub of_http: Option<usize>,
    /// What this node shows at the listener for brokers of other nodes.
    pub brokers: Option<Credentials>,
    /// What it shows at their listener for the quorum, and what they must show at its own.
    pub quorum: Option<(Credentials, Arc<LoginRules>)>,
    /// `--bootstrap-user`, and the file with its password; `None` for standard input.
    pub bootstrap: Option<(String, Option<PathBuf>)>,
}

/// The logins of all ports.
///
/// # Errors
/// The settings are wrong, or a port would be less safe than they say.
pub(super) fn resolve(given: &Given<'_>, network: &Network) -> Result<LoginConfig, ConfigFailure> {
    let (settings, flags) = (given.settings, given.flags);
    let protocols = listeners::protocols(settings);
    let has_sasl = |name: &str| has_sasl(&protocols, name);
    let brokers = network.cluster.as_ref().and_then(|it| it.broker_listener);
    let quorum = (network.cluster.as_ref()).map(|_| listeners::controller_name(settings));
    let java = JavaOptions::of(&given.world);
    let keys = |listener| Keys {
        settings,
        java: &java,
        listener,
    };
    let mut logins = LoginConfig::default();
    for (index, listener) in network.listeners.iter().enumerate() {
        if has_sasl(&listener.name) {
            let keys = keys(&listener.name);
            logins.listeners.insert(index, keys.for_clients()?);
            if brokers == Some(index) {
                logins.brokers = Some(keys.for_brokers()?);
            }
        }
    }
    logins.of_http = of_http(settings, network, &logins)?;
    let guarded = quorum.as_ref().filter(|name| has_sasl(name));
    logins.quorum = guarded.map(|name| keys(name).for_quorum()).transpose()?;
    let file = flags.bootstrap_password_file.clone();
    logins.bootstrap = flags.bootstrap_user.clone().map(|user| (user, file));
    if let Some(quorum) = quorum.filter(|_| network.has_cluster_file) {
        // The file has no names for these two ports, so one of them is easily forgotten.
        let both = [BROKER_LISTENER, &quorum];
        let unnamed = both.into_iter().find(|it| !protocols.contains_key(*it));
        if let Some(name) = unnamed.filter(|_| both.into_iter().any(has_sasl)) {
            return Err(ConfigFailure::invalid(format!(
                "only one of the ports between nodes has SASL: add {name}, with its protocol, to listener.security.protocol.map"
            )));
        }
    }
    if !logins.listeners.is_empty() {
        check_prefixes(settings, has_sasl)?;
    }
    check_nodes(given, network, &logins)?;
    Ok(logins)
}

/// A node that is no broker shares the file, and has no listeners.
fn of_http(
    settings: &Settings,
    network: &Network,
    logins: &LoginConfig,
) -> Result<Option<usize>, ConfigFailure> {
    let setting = settings.get("http.listener.name");
    let Some(setting) = setting.filter(|it| !it.value.is_empty() && !network.listeners.is_empty())
    else {
        return Ok(None);
    };
    let mut all = network.listeners.iter();
    let named = all.position(|it| it.name.eq_ignore_ascii_case(&setting.value));
    match named
        .filter(|it| logins.listeners.contains_key(it) && network.broker_listener() != Some(*it))
    {
        None => Err(ConfigFailure::invalid(
            setting.problem("it must name a listener for clients that has SASL"),
        )),
        found => Ok(found),
    }
}

/// Among the keys that are not read, these would keep somebody out.
fn check_prefixes(
    settings: &Settings,
    has_sasl: impl Fn(&str) -> bool,
) -> Result<(), ConfigFailure> {
    let protects = |it: &&Setting| it.name.contains(".expected.") || it.name.ends_with(REAUTH);
    let mut protecting = settings.iter().filter(protects);
    match protecting.find(|it| is_misprefixed(&it.name, &has_sasl)) {
        Some(lost) => Err(ConfigFailure::invalid(lost.problem(UNREAD))),
        None => Ok(()),
    }
}

fn has_sasl(protocols: &BTreeMap<String, String>, listener: &str) -> bool {
    protocols
        .get(listener)
        .is_some_and(|it| it.starts_with("SASL_"))
}

/// Whether a key of SASL has a prefix that fits nothing. A check that it asks for would be missing.
fn is_misprefixed(name: &str, has_sasl: impl Fn(&str) -> bool) -> bool {
    let key = broker_key(name).filter(|key| key.name.starts_with("sasl.") || key.name == REAUTH);
    let prefix = key.and_then(|key| name.strip_suffix(key.name)?.strip_prefix("listener.name."));
    prefix.is_some_and(|prefix| {
        let capitals = prefix.to_ascii_uppercase();
        let mut parts = capitals.split_terminator('.');
        prefix != prefix.to_ascii_lowercase()
            || !parts.next().is_some_and(has_sasl)
            || parts.any(|mechanism| Mechanism::from_name(mechanism).is_none())
    })
}

/// The keys as one listener sees them.
#[derive(Clone, Copy)]
struct Keys<'a> {
    settings: &'a Settings,
    java: &'a JavaOptions<'a>,
    listener: &'a str,
}

impl<'a> Keys<'a> {
    fn for_clients(self) -> Result<(Arc<LoginRules>, Option<Issuer>), ConfigFailure> {
        let mechanisms = self.mechanisms()?;
        let (mut plain, mut issuer) = (PlainUsers::default(), None);
        for mechanism in mechanisms.iter().copied() {
            self.check_handler(mechanism)?;
            let module = self.module(mechanism)?;
            match mechanism {
                Mechanism::Plain => plain = self.plain_users(module.as_ref())?,
                Mechanism::OAuthBearer => issuer = Some(Issuer::of(self, module.as_ref())?),
                Mechanism::Scram(_) => {}
            }
        }
        let session = |mechanism| {
            let ms = self.number(Some(mechanism), REAUTH);
            (mechanism, Some(ms).filter(|ms| *ms > 0))
        };
        let mechanisms = mechanisms.into_iter().map(session).into_btree();
        Ok((self.rules(mechanisms, plain), issuer))
    }

    fn for_brokers(self) -> Result<Credentials, ConfigFailure> {
        const KEY: &str = "sasl.mechanism.inter.broker.protocol";
        let mechanism = self.settings.text(KEY).and_then(Mechanism::from_name);
        let Some(mechanism) = mechanism.filter(|it| *it != Mechanism::OAuthBearer) else {
            return Err(not_built(format!(
                "brokers reach each other through {}: set {KEY} to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512. No other mechanism is built for that",
                self.listener
            )));
        };
        if !self.mechanisms()?.contains(&mechanism) {
            return Err(self.problem(&format!(
                "{KEY} is {mechanism}: add it to sasl.enabled.mechanisms"
            )));
        }
        self.own(mechanism).map(|(credentials, _)| credentials)
    }

    /// The users of SCRAM are in the metadata, which these logins come before.
    fn for_quorum(self) -> Result<(Credentials, Arc<LoginRules>), ConfigFailure> {
        const KEY: &str = "sasl.mechanism.controller.protocol";
        if self.settings.text(KEY) != Some(Mechanism::Plain.name()) {
            return Err(not_built(format!(
                "the quorum is reached through {}: set {KEY} to PLAIN. No other mechanism is built for that",
                self.listener
            )));
        }
        self.check_handler(Mechanism::Plain)?;
        let (credentials, mut module) = self.own(Mechanism::Plain)?;
        // Kafka's brokers list no users here: nobody calls them on this listener. Our controllers do.
        let own = format!("user_{}", credentials.user().unwrap_or_default());
        let password = module.option("password").unwrap_or_default().to_owned();
        module.options.entry(own).or_insert(password);
        let mechanisms = [(Mechanism::Plain, None)].into();
        Ok((credentials, self.rules(mechanisms, PlainUsers::of(&module))))
    }

    fn rules(
        self,
        mechanisms: BTreeMap<Mechanism, Option<i64>>,
        plain: PlainUsers,
    ) -> Arc<LoginRules> {
        let bearer = Some(Mechanism::OAuthBearer);
        let text = |key| self.text(bearer, key);
        let audiences = items(text("sasl.oauthbearer.expected.audience").unwrap_or_default());
        let skew_s = self.number(bearer, "sasl.oauthbearer.clock.skew.seconds");
        let max_bytes = self.number(None, "sasl.server.max.receive.size");
        Arc::new(LoginRules {
            mechanisms,
            plain,
            jwt: JwtRules {
                issuer: text("sasl.oauthbearer.expected.issuer").map(str::to_owned),
                audiences: audiences.map(str::to_owned).collect(),
                subject_claim: text("sasl.oauthbearer.sub.claim.name")
                    .unwrap_or("sub")
                    .to_owned(),
                groups_claim: text("chronik.oauthbearer.groups.claim.name")
                    .unwrap_or("groups")
                    .to_owned(),
                skew_ms: skew_s.max(0) * 1000,
            },
            // As in Kafka, a negative size is no limit.
            max_frame_bytes: u32::try_from(max_bytes).unwrap_or(u32::MAX),
            failure_delay_ms: self.number(None, "connection.failed.authentication.delay.ms"),
        })
    }

    fn mechanisms(self) -> Result<Vec<Mechanism>, ConfigFailure> {
        const KEY: &str = "sasl.enabled.mechanisms";
        const KNOWN: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";
        let setting = self.find(None, KEY);
        let Some(setting) = setting.filter(|it| items(&it.value).next().is_some()) else {
            return Err(self.problem(&format!("set {KEY} to some of {KNOWN}")));
        };
        let known = |name| {
            Mechanism::from_name(name).ok_or_else(|| {
                not_built(setting.problem_with_value(&format!(
                    "{name} is not built: the mechanisms are {KNOWN}"
                )))
            })
        };
        items(&setting.value).map(known).collect()
    }

    /// Another class has other rules, which would be missing without a word.
    fn check_handler(self, mechanism: Mechanism) -> Result<(), ConfigFailure> {
        for key in [
            "sasl.server.callback.handler.class",
            "sasl.oauthbearer.jwt.validator.class",
        ] {
            let is_own = |class: &str| {
                let name = class.strip_prefix("org.apache.kafka.common.security.");
                let name = name.and_then(|name| name.rsplit('.').next());
                class.is_empty() || name.is_some_and(|name| BUILT_IN.contains(&name))
            };
            let setting = self.find(Some(mechanism), key);
            if let Some(setting) = setting.filter(|it| !is_own(&it.value)) {
                return Err(not_built(setting.problem(
                    "no Java class is loaded here, and its rules would be missing: remove this key to use the checks that are built in",
                )));
            }
        }
        Ok(())
    }

    fn plain_users(self, module: Option<&LoginModule>) -> Result<PlainUsers, ConfigFailure> {
        let users = module.map(PlainUsers::of).filter(|it| !it.is_empty());
        users.ok_or_else(|| self.lacks(Mechanism::Plain, "user_NAME=\"PASSWORD\""))
    }

    /// What this node logs in with.
    fn own(self, mechanism: Mechanism) -> Result<(Credentials, LoginModule), ConfigFailure> {
        let own = self
            .module(mechanism)?
            .and_then(|module| Some((Credentials::of_module(mechanism, &module).ok()?, module)));
        own.ok_or_else(|| self.lacks(mechanism, "username=\"NODE\" password=\"PASSWORD\""))
    }

    /// The key with both prefixes wins, then the JAAS file, as in Kafka. Kafka reads the key under no shorter name.
    fn module(self, mechanism: Mechanism) -> Result<Option<LoginModule>, ConfigFailure> {
        const KEY: &str = "sasl.jaas.config";
        let class = mechanism.login_module();
        let setting = self
            .find(Some(mechanism), KEY)
            .filter(|it| !it.value.is_empty());
        let is_exact = setting.is_some_and(|it| it.name == self.name(Some(mechanism), KEY));
        if !is_exact && let Some(module) = self.java.module(self.listener, class)? {
            return Ok(Some(module));
        }
        let Some(setting) = setting else {
            return Ok(None);
        };
        let module = LoginModule::parse(&setting.value)
            .map_err(|error| ConfigFailure::invalid(setting.problem(&error.to_string())))?;
        if module.class != class && (is_exact || !java::is_built_in(&module)) {
            return Err(not_built(setting.problem(&format!(
                "no Java class is loaded here: the login module of {mechanism} is {class}"
            ))));
        }
        Ok(Some(module).filter(|it| it.class == class))
    }

    /// The value with the longest prefix.
    fn find(self, mechanism: Option<Mechanism>, key: &str) -> Option<&'a Setting> {
        let names = [
            self.name(mechanism, key),
            self.name(None, key),
            key.to_owned(),
        ];
        names.iter().find_map(|name| self.settings.get(name))
    }

    fn text(self, mechanism: Option<Mechanism>, key: &str) -> Option<&'a str> {
        let text = self.find(mechanism, key).map(|it| it.value.as_str());
        text.filter(|text| !text.is_empty())
    }

    /// [`Settings::check`] has let the value through.
    fn number(self, mechanism: Option<Mechanism>, key: &str) -> i64 {
        let text = self
            .text(mechanism, key)
            .or_else(|| broker_key(key)?.default);
        text.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    fn name(self, mechanism: Option<Mechanism>, key: &str) -> String {
        let mechanism = mechanism.map(|it| format!("{it}.")).unwrap_or_default();
        format!("listener.name.{}.{mechanism}{key}", self.listener).to_ascii_lowercase()
    }

    fn lacks(self, mechanism: Mechanism, options: &str) -> ConfigFailure {
        let key = self.name(Some(mechanism), "sasl.jaas.config");
        let class = mechanism.login_module();
        let other_place = self.java.other_place().unwrap_or_default();
        self.problem(&format!(
            "{mechanism} needs {key}={class} required {options};{other_place}"
        ))
    }

    fn problem(self, reason: &str) -> ConfigFailure {
        ConfigFailure::invalid(format!("listener {}: {reason}", self.listener))
    }
}

fn check_nodes(
    given: &Given<'_>,
    network: &Network,
    logins: &LoginConfig,
) -> Result<(), ConfigFailure> {
    let is_broker = (network.cluster.as_ref()).is_some_and(|it| it.broker_listener.is_some());
    let between = given.settings.get("security.inter.broker.protocol");
    if let Some(setting) = between.filter(|it| it.value.starts_with("SASL_"))
        && is_broker
        && logins.brokers.is_none()
    {
        return Err(ConfigFailure::invalid(setting.problem(
            "the listener between brokers has no authentication: give it this protocol in listener.security.protocol.map",
        )));
    }
    let own = logins.quorum.as_ref().map(|(own, _)| own);
    match own.and_then(|own| lacks_rights(&given.static_broker, own)) {
        Some(user) => Err(ConfigFailure::invalid(format!(
            "this node authenticates to the quorum as {user}, before any ACL is known: add {user} to super.users on every node"
        ))),
        None => Ok(()),
    }
}

/// The principal of these credentials, if there is an authorizer and it is no super user.
fn lacks_rights(values: &BTreeMap<String, String>, own: &Credentials) -> Option<Principal> {
    let (authorizer, user) = (Authorizer::of(values)?, Principal::user(own.user()?));
    (!authorizer.is_super_user(&user)).then_some(user)
}

/// Warns of what stays open.
pub(super) fn warnings(settings: &Settings, config: &ServerConfig) -> Vec<String> {
    let (logins, protocols) = (&config.logins, listeners::protocols(settings));
    let mut warnings = Vec::new();
    let mechanisms = config.static_broker.get("sasl.enabled.mechanisms");
    let asked = (logins.bootstrap.as_ref().map(|_| "--bootstrap-user")).or_else(|| {
        mechanisms
            .filter(|it| !it.is_empty())
            .map(|_| "sasl.enabled.mechanisms")
    });
    if let Some((asked, first)) = asked.zip(config.listeners.first())
        && logins.listeners.is_empty()
    {
        warnings.push(format!(
            "{asked} is set, and no listener has SASL, so no client is asked for a password: for authentication, write {}:SASL_SSL in listener.security.protocol.map",
            first.name
        ));
    }
    let asks_for_certificates = |(key, value): (&String, &String)| {
        key.ends_with("ssl.client.auth") && value != "none" && !config.tls.is_empty()
    };
    if (!logins.listeners.is_empty() || config.static_broker.iter().any(asks_for_certificates))
        && Authorizer::of(&config.static_broker).is_none()
    {
        warnings.push("clients authenticate, and nothing authorises: each of them may do everything, also change other users. Set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned());
    }
    for (index, (rules, _)) in &logins.listeners {
        let name = &config.listeners[*index].name;
        let is_encrypted = protocols.get(name).is_some_and(|it| it == "SASL_SSL");
        let mut mechanisms = rules.mechanisms.keys();
        let open = mechanisms.find(|it| !is_encrypted && !matches!(it, Mechanism::Scram(_)));
        warnings.extend(open.map(|mechanism| {
            format!("listener {name} takes {mechanism} without TLS: whoever reads the network can steal the credentials. Use SASL_SSL")
        }));
    }
    let own = logins.brokers.as_ref();
    warnings.extend(own.and_then(|own| lacks_rights(&config.static_broker, own)).map(|user| {
        format!("this node authenticates to other brokers as {user}: add it to super.users, unless an ACL allows it ClusterAction")
    }));
    if let Some(cluster) = config
        .cluster
        .as_ref()
        .filter(|_| !logins.listeners.is_empty())
    {
        let has_tls = |place| config.tls.iter().any(|it| it.places.contains(&place));
        let brokers = cluster.broker_listener.is_none() || own.is_some();
        let is_closed = (brokers || has_tls(super::Place::Brokers))
            && (logins.quorum.is_some() || has_tls(super::Place::Quorum));
        if !is_closed {
            warnings.push("clients authenticate, and a port between nodes lets anybody in: keep it in a private network, or give it SASL or TLS in listener.security.protocol.map".to_owned());
        }
    }
    let is_unread = |it: &&Setting| is_misprefixed(&it.name, |name| has_sasl(&protocols, name));
    warnings.extend(
        settings
            .iter()
            .filter(is_unread)
            .map(|it| it.problem(UNREAD)),
    );
    warnings
}

fn not_built(problem: String) -> ConfigFailure {
    let mut failure = ConfigFailure::default();
    failure.add_not_built(problem);
    failure
}

const UNREAD: &str = "it is not read: its prefix must name a listener with SASL, and may name a mechanism, both in small letters";
const REAUTH: &str = "connections.max.reauth.ms";
/// Kafka's classes whose checks are the ones here.
const BUILT_IN: [&str; 5] = [
    "PlainServerCallbackHandler",
    "ScramServerCallbackHandler",
    "OAuthBearerValidatorCallbackHandler",
    "DefaultJwtValidator",
    "BrokerJwtValidator",
];
