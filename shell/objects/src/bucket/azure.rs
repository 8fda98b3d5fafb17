//! Azure Blob Storage: where a container is, and as whom to ask.

use async_trait::async_trait;
use http::header::CONTENT_LENGTH;
use object_store::azure::{
    AzureAuthorizer, AzureConfigKey as Key, AzureCredential, AzureCredentialProvider,
    MicrosoftAzure, MicrosoftAzureBuilder, authority_hosts,
};
use object_store::client::HttpRequestBody;
use object_store::path::Path;
use reqwest::Url;

use super::failure::{Failure, Names};
use super::given::{Given, Value, is_address};
use super::keys::{Asker, checked};
use super::transport::Transport;
use super::{Cloud, Library, Objects, no_retries};

const NEEDS: &str = "Azure needs AZURE_STORAGE_CONNECTION_STRING, or AZURE_STORAGE_ACCOUNT with AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN";

/// What one source says of a storage account.
struct Account {
    name: Option<Value>,
    endpoint: Option<Value>,
    /// Its key, or a shared access signature.
    secret: Option<(Key, Value)>,
}

/// A container. The library would delete by a batch, whose answer does not say if the blob or the container is missing.
#[derive(Debug)]
struct Container {
    library: MicrosoftAzure,
    account: String,
    url: Url,
    transport: Transport,
}

/// # Errors
/// Which setting or variable is missing or wrong.
pub(super) fn open(container: &str, given: &Given<'_>) -> Result<Cloud, String> {
    let found = Account::read(given)?;
    let account = found.name.as_ref().map(Value::word).transpose()?;
    let endpoint = match (&found.endpoint, account, &found.secret) {
        // The name is a part of what a key signs.
        (None, None, _) | (_, None, Some((Key::AccessKey, _))) => return Err(NEEDS.to_owned()),
        (Some(endpoint), ..) => endpoint.endpoint()?.to_owned(),
        (None, Some(account), _) => format!("https://{account}.blob.core.windows.net"),
    };
    let url = format!("{endpoint}/{container}");
    let parsed = Url::parse(&url).ok().filter(|_| is_address(&url));
    let url = parsed.ok_or_else(|| format!("{url:?} is no address of a container"))?;
    let (account, transport) = (
        account.unwrap_or_default().to_owned(),
        Transport::to(&endpoint, given.user, || Ok(Vec::new()))?,
    );
    let builder = MicrosoftAzureBuilder::new()
        .with_account(&account)
        .with_container_name(container)
        .with_endpoint(endpoint)
        .with_retry(no_retries());
    let (name_of_keys, keys) = keys(builder.clone(), found.secret, given)?;
    let library = builder
        .with_credentials(keys)
        .with_http_connector(transport.clone());
    Ok(Cloud {
        signer: None,
        library: Box::new(Container {
            library: library.build().map_err(|error| error.to_string())?,
            account,
            url,
            transport: transport.clone(),
        }),
        transport,
        names: Names {
            place: "the address".to_owned(),
            keys: name_of_keys,
        },
        has_session_token: false,
        storage_class: None,
    })
}

/// Where the keys stand, and what gives them to a request.
fn keys(
    builder: MicrosoftAzureBuilder,
    secret: Option<(Key, Value)>,
    given: &Given<'_>,
) -> Result<(String, AzureCredentialProvider), String> {
    let (name, builder) = match secret {
        Some((key, secret)) => {
            let builder = builder.with_http_connector(Asker::new(None)?);
            (secret.name, builder.with_config(key, secret.text))
        }
        None => of_application(builder, given)?,
    };
    // What the parser says may quote the key.
    let asking = (builder.build()).map_err(|_quote| format!("{name} is not as Azure writes it"))?;
    let keys = checked(asking.credentials(), |it| match it {
        AzureCredential::BearerToken(token) => token.clone(),
        AzureCredential::AccessKey(_) | AzureCredential::SASToken(_) => String::new(),
    });
    Ok((name, keys))
}

/// A login by the secret of a service principal. The platform has one too: by the token of a pod, or a managed identity.
fn of_application(
    mut builder: MicrosoftAzureBuilder,
    given: &Given<'_>,
) -> Result<(String, MicrosoftAzureBuilder), String> {
    let one = |name| given.variable(&[name]);
    let client = one("AZURE_CLIENT_ID")?;
    let tenant = client.as_ref().and(one("AZURE_TENANT_ID")?);
    let secret = tenant.as_ref().and(one("AZURE_CLIENT_SECRET")?);
    if secret.is_none() {
        given.allows_platform(NEEDS)?;
    }
    let of_pod = one("AZURE_FEDERATED_TOKEN_FILE")?.map(|it| (Key::FederatedTokenFile, it));
    let login = secret.map(|it| (Key::ClientSecret, it)).or(of_pod);
    if let Some(client) = client {
        builder = builder.with_client_id(client.text);
    }
    let Some((tenant, (key, login))) = tenant.zip(login) else {
        // The managed identity would be another one than that which is named in part.
        if let Some(part) =
            given.variable(&["AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"])?
        {
            return Err(part.lacks("AZURE_CLIENT_ID and AZURE_TENANT_ID"));
        }
        // The library reads this itself.
        one("IDENTITY_HEADER")?;
        if let Some(endpoint) = one("IDENTITY_ENDPOINT")? {
            builder = builder.with_msi_endpoint(endpoint.endpoint()?);
        }
        let name = "the platform's managed identity".to_owned();
        return Ok((name, builder.with_http_connector(Asker::new(None)?)));
    };
    let named = one("AZURE_AUTHORITY_HOST")?;
    let service =
        (named.as_ref()).map_or(Ok(authority_hosts::AZURE_PUBLIC_CLOUD), Value::endpoint)?;
    let builder = builder
        .with_tenant_id(tenant.word()?)
        .with_authority_host(service)
        .with_config(key, login.text)
        .with_http_connector(Asker::new(Some(service))?);
    Ok((login.name, builder))
}

impl Account {
    /// The settings come before the environment. A connection string in the environment must not lead them to another account.
    fn read(given: &Given<'_>) -> Result<Self, String> {
        let own = Self::of(
            given.setting("azure.account.name")?,
            given.setting("azure.endpoint.url")?,
            given.setting("azure.account.key")?,
            given.setting("azure.sas.token")?,
        );
        let mut connection = given.setting("azure.connection.string")?;
        if connection.is_none() && own.name.is_none() && own.endpoint.is_none() {
            connection = given.variable(&["AZURE_STORAGE_CONNECTION_STRING"])?;
        }
        Ok(own.or(match connection {
            Some(connection) => Self::of_connection(&connection),
            None => Self::of(
                given.variable(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"])?,
                given.variable(&["AZURE_STORAGE_SERVICE_ENDPOINT"])?,
                given.variable(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"])?,
                given.variable(&["AZURE_STORAGE_SAS_TOKEN"])?,
            ),
        }))
    }

    fn of_connection(connection: &Value) -> Self {
        let field = |wanted: &str| {
            let mut fields = connection
                .text
                .split(';')
                .filter_map(|it| it.split_once('='));
            let (_, text) = fields.find(|it| it.0.trim().eq_ignore_ascii_case(wanted))?;
            Some(Value {
                name: format!("{wanted} in {}", connection.name),
                text: text.trim().to_owned(),
            })
        };
        let of_suffix = || {
            let (account, Value { name, text }) = (field("AccountName")?, field("EndpointSuffix")?);
            let text = format!("https://{}.blob.{text}", account.text);
            Some(Value { name, text })
        };
        Self::of(
            field("AccountName"),
            field("BlobEndpoint").or_else(of_suffix),
            field("AccountKey"),
            field("SharedAccessSignature"),
        )
    }

    fn of(
        name: Option<Value>,
        endpoint: Option<Value>,
        key: Option<Value>,
        signature: Option<Value>,
    ) -> Self {
        let signature = signature.map(|it| (Key::SasKey, it));
        Self {
            name,
            endpoint,
            secret: key.map(|it| (Key::AccessKey, it)).or(signature),
        }
    }

    fn or(self, other: Self) -> Self {
        Self {
            name: self.name.or(other.name),
            endpoint: self.endpoint.or(other.endpoint),
            secret: self.secret.or(other.secret),
        }
    }
}

#[async_trait]
impl Library for Container {
    fn objects(&self) -> &dyn Objects {
        &self.library
    }

    async fn remove(&self, path: &Path) -> Result<(), Failure> {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.extend(path.parts());
        }
        let request = http::Request::delete(url.as_str()).header(CONTENT_LENGTH, 0);
        let request = request.body(HttpRequestBody::empty());
        let mut request = request.map_err(|error| Failure::new(error.to_string(), false))?;
        let keys = self.library.credentials().get_credential().await?;
        AzureAuthorizer::new(&keys, &self.account).try_authorize(&mut request)?;
        self.transport.exchange(request).await.map(drop)
    }
}
