//! How a client gets in: TLS and SASL, as Kafka's client properties describe them.

mod properties;
mod registry;
mod sasl;
#[cfg(test)]
mod tests;
mod tls;
mod token;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use chronik_runtime::java::JavaOptions;
use chronik_security::sasl::{Credentials, LoginModule, Mechanism};
use chronik_tls::{TlsContext, TlsError, TlsFiles, TlsSettings};
use clap::Args;
use rustls::ClientConfig;

use crate::error::{ClientError, ClientResult};
use properties::Properties;
use token::Tokens;

pub use registry::RegistryLogin;
pub use sasl::{SaslExchange, SaslStep};
pub use tls::{TLS_SCRATCH_BYTES, Tls};
pub(crate) use tls::{explain, failure_of};

/// The option of all clients that names their properties.
#[derive(Debug, Clone, Default, Args)]
pub struct LoginArgs {
    /// Kafka's client properties, for TLS and SASL: security.protocol, ssl.*, sasl.*, client.id.
    #[arg(
        long,
        global = true,
        aliases = ["consumer.config", "producer.config"],
        env = "CHRONIK_COMMAND_CONFIG",
        value_name = "FILE"
    )]
    pub command_config: Option<PathBuf>,
}

/// The TLS and SASL settings of a client. The default is plain text without a login. Clones share their tokens.
#[derive(Debug, Clone, Default)]
pub struct Login {
    tls: Option<Arc<ClientConfig>>,
    /// Of its certificate.
    subject: Option<Arc<str>>,
    sasl: Option<Arc<Sasl>>,
    client_id: Option<Arc<str>>,
    dial: Option<Dial>,
}

/// Makes connections in place of the network.
#[derive(Clone)]
struct Dial(Arc<dyn Fn() -> io::Result<TcpStream> + Send + Sync>);

impl std::fmt::Debug for Dial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dial")
    }
}

#[derive(Debug)]
enum Sasl {
    Fixed(Credentials),
    Bearer(Tokens),
}

impl LoginArgs {
    /// Reads the file, the stores that it names, and Java's JAAS file if it names no user. Warnings go to stderr.
    ///
    /// # Errors
    /// [`ClientError::Usage`] with the file and what to change in it.
    pub fn load(&self) -> ClientResult<Login> {
        let Some(path) = &self.command_config else {
            return Ok(Login::default());
        };
        let mut warn = |text| drop(writeln!(io::stderr(), "{}: {text}", path.display()));
        let java = JavaOptions::of(&|name| std::env::var(name).ok());
        Login::of_file(path, &java, &mut warn).map_err(|why| {
            ClientError::Usage(format!("--command-config {}: {why}", path.display()))
        })
    }
}

impl Login {
    /// A login from its parts, for a client inside the server.
    #[must_use]
    pub fn new(tls: Option<Arc<ClientConfig>>, credentials: Option<Credentials>) -> Self {
        Self {
            tls,
            subject: None,
            sasl: credentials.map(|it| Arc::new(Sasl::Fixed(it))),
            client_id: None,
            dial: None,
        }
    }

    /// Reads a file of client properties that somebody else has chosen, for these bootstrap addresses. The file says where its
    /// secrets may go. Nothing comes from the environment.
    ///
    /// # Errors
    /// What to change in the file, such as an address that its `bootstrap.servers` lacks.
    pub fn for_servers(path: &Path, addresses: &[String]) -> Result<Self, String> {
        let properties = Properties::parse(&read_file(path)?, &mut drop)?;
        properties.check_servers(addresses)?;
        Self::of(&properties, &JavaOptions::default())
    }

    /// Reads a file of client properties, and the stores that it names.
    fn of_file(
        path: &Path,
        java: &JavaOptions,
        warn: &mut dyn FnMut(String),
    ) -> Result<Self, String> {
        Self::of(&Properties::parse(&read_file(path)?, warn)?, java)
    }

    /// The same login, with every connection made by `dial`, whatever the address.
    #[must_use]
    pub fn through(self, dial: impl Fn() -> io::Result<TcpStream> + Send + Sync + 'static) -> Self {
        let dial = Some(Dial(Arc::new(dial)));
        Self { dial, ..self }
    }

    /// The same login, with this `client.id` unless it has one.
    #[must_use]
    pub fn named(self, client_id: &str) -> Self {
        let client_id = self.client_id.or_else(|| Some(client_id.into()));
        Self { client_id, ..self }
    }

    /// A connection by [`Self::through`].
    pub(crate) fn dialled(&self) -> Option<io::Result<TcpStream>> {
        self.dial.as_ref().map(|dial| dial.0())
    }

    /// Kafka's name for the combination of TLS and SASL.
    #[must_use]
    pub const fn security_protocol(&self) -> &'static str {
        protocol_name(self.tls.is_some(), self.sasl.is_some())
    }

    /// Whether there is neither TLS nor SASL.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.tls.is_none() && self.sasl.is_none()
    }

    /// `client.id`, if the properties set it.
    #[must_use]
    pub fn client_id(&self) -> Option<&str> {
        self.client_id.as_deref()
    }

    /// The user of SCRAM as which the client logs in.
    pub fn scram_user(&self) -> Option<&str> {
        match self.sasl.as_deref()? {
            Sasl::Fixed(credentials) => credentials.scram_user(),
            Sasl::Bearer(_) => None,
        }
    }

    /// The names by which brokers usually know the client. No request tells which one counts: they may shorten a certificate's
    /// subject to its common name, or take another claim of a token.
    pub fn usual_names(&self) -> Vec<String> {
        match self.sasl.as_deref() {
            Some(Sasl::Fixed(credentials)) => Vec::from_iter(credentials.user().map(str::to_owned)),
            Some(Sasl::Bearer(tokens)) => Vec::from_iter(tokens.subject()),
            None => {
                let subject = self.subject.as_deref();
                let common =
                    subject.and_then(|it| it.split(',').find_map(|it| it.strip_prefix("CN=")));
                subject
                    .into_iter()
                    .chain(common)
                    .map(str::to_owned)
                    .collect()
            }
        }
    }

    pub(crate) const fn tls(&self) -> Option<&Arc<ClientConfig>> {
        self.tls.as_ref()
    }

    pub(crate) const fn has_sasl(&self) -> bool {
        self.sasl.is_some()
    }

    /// What to log in with now; `None` without SASL. A token may have to be fetched.
    fn credentials(&self) -> Result<Option<Credentials>, String> {
        match self.sasl.as_deref() {
            None => Ok(None),
            Some(Sasl::Fixed(credentials)) => Ok(Some(credentials.clone())),
            Some(Sasl::Bearer(tokens)) => tokens.credentials().map(Some),
        }
    }

    fn of(properties: &Properties, java: &JavaOptions) -> Result<Self, String> {
        let (has_tls, has_sasl) = protocol(properties)?;
        let tls = has_tls.then(|| {
            let ssl = properties.for_tls()?;
            let read = |path: &str| read_file(Path::new(path));
            let open = || -> Result<_, TlsError> {
                let settings = TlsSettings::read(&|key| ssl.get(key).cloned())?;
                let files = TlsFiles::read(&settings, &read)?;
                let context = TlsContext::new(settings, &files)?;
                let subject = context.chain().first().map(|it| Arc::from(&*it.subject));
                Ok((context.client()?, subject))
            };
            open().map_err(|it| it.0)
        });
        let (tls, subject) = tls.transpose()?.unzip();
        Ok(Self {
            tls,
            subject: subject.flatten(),
            sasl: has_sasl
                .then(|| sasl(properties, java))
                .transpose()?
                .map(Arc::new),
            client_id: properties.client_id()?.map(Into::into),
            dial: None,
        })
    }
}

/// See [`Login::security_protocol`].
pub(crate) const fn protocol_name(has_tls: bool, has_sasl: bool) -> &'static str {
    match (has_tls, has_sasl) {
        (false, false) => "PLAINTEXT",
        (true, false) => "SSL",
        (false, true) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    }
}

/// Whether there is TLS, and whether there is SASL. Kafka would fall back to plain text where the key was forgotten.
fn protocol(properties: &Properties) -> Result<(bool, bool), String> {
    const CHOICES: &str = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
    let Some(name) = properties.get("security.protocol") else {
        return properties
            .first_of_security()
            .map_or(Ok((false, false)), |key| {
                Err(format!(
                    "{key} is set and security.protocol is not: set it to {CHOICES}"
                ))
            });
    };
    let mut all = [(false, false), (true, false), (false, true), (true, true)].into_iter();
    all.find(|(tls, sasl)| protocol_name(*tls, *sasl).eq_ignore_ascii_case(name))
        .ok_or_else(|| format!("security.protocol is {name}: set it to {CHOICES}"))
}

fn sasl(properties: &Properties, java: &JavaOptions) -> Result<Sasl, String> {
    const CHOICES: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
    let name = properties.first(&["sasl.mechanism", "sasl.mechanisms"]);
    let name = name.ok_or_else(|| format!("sasl.mechanism is missing: set it to {CHOICES}"))?;
    let mechanism = Mechanism::from_name(&name.to_uppercase())
        .ok_or_else(|| format!("sasl.mechanism {name} is not built: use {CHOICES}"))?;
    properties.check_classes()?;
    let module = properties.get("sasl.jaas.config").map(LoginModule::parse);
    let module = module
        .transpose()
        .map_err(|error| format!("sasl.jaas.config: {error}"))?;
    if module.as_ref().is_some_and(|it| !is_kafkas(it)) {
        return Err(format!(
            "sasl.jaas.config names Java code, which can not run here: {mechanism} takes the options of {}",
            mechanism.login_module()
        ));
    }
    if mechanism == Mechanism::OAuthBearer {
        let tokens = match module.map_or_else(|| of_jaas_file(java, mechanism), |it| Ok(Some(it))) {
            Ok(module) => Tokens::of(properties, module.as_ref()),
            // Keys can say all that a module says, and then the file is not needed.
            Err(of_file) => Tokens::of(properties, None).or(Err(of_file)),
        };
        return tokens.map(Sasl::Bearer);
    }
    let named = (
        properties.get("sasl.username"),
        properties.get("sasl.password"),
    );
    let credentials = match (&module, named) {
        (Some(module), _) => Credentials::of_module(mechanism, module),
        (None, (Some(user), Some(password))) => Credentials::password(mechanism, user, password),
        (None, _) => return user_of_jaas_file(java, mechanism).map(Sasl::Fixed),
    };
    let credentials = credentials.map_err(|error| format!("sasl.jaas.config: {error}"))?;
    Ok(Sasl::Fixed(credentials))
}

fn is_kafkas(module: &LoginModule) -> bool {
    let mut mechanisms = Mechanism::ALL.into_iter();
    mechanisms.any(|it| it.login_module() == module.class)
}

/// The module for this mechanism in the section of clients. As in Java, the user of PLAIN also serves SCRAM, and the reverse.
fn of_jaas_file(java: &JavaOptions, mechanism: Mechanism) -> Result<Option<LoginModule>, String> {
    let modules = java.jaas_section(&[JAAS_SECTION], &read_file)?;
    let usable = modules.into_iter().filter(is_kafkas);
    Ok(usable.min_by_key(|it| it.class != mechanism.login_module()))
}

fn user_of_jaas_file(java: &JavaOptions, mechanism: Mechanism) -> Result<Credentials, String> {
    let advice = format!(
        "{mechanism} needs a user and a password: set sasl.jaas.config, or sasl.username and sasl.password"
    );
    let Some(file) = java.jaas_file() else {
        return Err(advice);
    };
    let Some(module) = of_jaas_file(java, mechanism)? else {
        let class = mechanism.login_module();
        return Err(format!(
            "{advice}, or add a section {JAAS_SECTION} with {class} to {file}"
        ));
    };
    Credentials::of_module(mechanism, &module)
        .map_err(|error| format!("{file}: {JAAS_SECTION}: {error}"))
}

/// The bytes of a file of settings, keys or tokens, or the system's reason.
fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    use std::io::Read;
    /// A pipe gives its bytes once, and both the login and the client of a registry read the properties.
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let pipes = || PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = pipes().get(path) {
        return Ok(bytes.clone());
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("it has more than {MAX_FILE_BYTES} bytes"));
    }
    if std::fs::metadata(path).is_ok_and(|it| !it.is_file()) {
        pipes().insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

const JAAS_SECTION: &str = "KafkaClient";
const MAX_FILE_BYTES: u64 = 16 << 20;
