//! Keys that expire, and that the library renews: at a token service, or at the cloud's metadata address.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chronik_client::plain;
use chronik_tls::{Http, first_cause, system_roots};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, CredentialProvider};

use super::failure::Failure;

/// Time for one request for keys.
const REQUEST_TIME: Duration = Duration::from_secs(10);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// The HTTP client that asks for keys.
#[derive(Debug, Clone)]
pub(super) struct Asker {
    client: reqwest::Client,
    /// Takes the place of an empty `Authorization`. Without it that header is left out.
    token: Option<HeaderValue>,
}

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
        Ok(Self {
            client: client.build().map_err(|error| http.explain(&error))?,
            token: None,
        })
    }

    pub(super) fn with_token(self, token: Option<&str>) -> Self {
        let token = token.map(|it| {
            let mut value = HeaderValue::from_str(it).expect("it has no control character");
            value.set_sensitive(true);
            value
        });
        Self { token, ..self }
    }
}

#[async_trait]
impl HttpService for Asker {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let headers = request.headers_mut();
        if headers
            .get(AUTHORIZATION)
            .is_some_and(HeaderValue::is_empty)
        {
            headers.remove(AUTHORIZATION);
            headers.extend(self.token.clone().map(|it| (AUTHORIZATION, it)));
        }
        HttpService::call(&self.client, request).await
    }
}

impl HttpConnector for Asker {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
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
