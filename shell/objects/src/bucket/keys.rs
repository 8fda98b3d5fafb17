//! Keys that expire, and that the library renews: at a token service, or at the cloud's metadata address.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chronik_client::plain;
use chronik_tls::{Http, first_cause, system_roots};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, CredentialProvider};

use super::failure::Failure;

/// Time for one request for keys.
const REQUEST_TIME: Duration = Duration::from_secs(10);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// The HTTP client that asks for keys.
#[derive(Debug)]
pub(super) struct Asker(reqwest::Client);

#[derive(Debug)]
struct Checked<T> {
    provider: Provider<T>,
    headers: fn(&T) -> String,
}

impl Asker {
    /// Without a token service it asks on this machine or its link, where no proxy leads. Nothing is sent yet.
    pub(super) fn new(token_service: Option<&str>) -> Result<Self, String> {
        let url = token_service.unwrap_or("https://localhost");
        let http = Http::to(url, || Ok(system_roots()))?;
        let client = match token_service {
            Some(_) => http.client(REQUEST_TIME),
            None => http.client(REQUEST_TIME).no_proxy(),
        };
        (client.build().map(Self)).map_err(|error| http.explain(&error))
    }
}

impl HttpConnector for Asker {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// A provider whose failures are not taken for the bucket's. `headers` gives the text of the keys that a request carries.
pub(super) fn checked<T: Debug + Send + Sync + 'static>(
    provider: &Provider<T>,
    headers: fn(&T) -> String,
) -> Provider<T> {
    let provider = Arc::clone(provider);
    Arc::new(Checked { provider, headers })
}

#[async_trait]
impl<T: Debug + Send + Sync> CredentialProvider for Checked<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let why = match self.provider.get_credential().await {
            Ok(keys) if !(self.headers)(&keys).contains(char::is_control) => return Ok(keys),
            Ok(_) => "its answer has a control character".to_owned(),
            Err(error) => format!("{:.300}", first_cause(&error).to_string()),
        };
        let said = format!("the cloud gives no keys: {}", plain(&why));
        Err(object_store::Error::Generic {
            store: "keys",
            source: Box::new(Failure::new(said, true)),
        })
    }
}
