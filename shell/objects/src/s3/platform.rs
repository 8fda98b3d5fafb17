//! Keys that the platform hands out: for the token of a pod, to a container, or at the cloud's metadata address.

use std::time::Duration;

use chronik_tls::{Http, system_roots, variable};
use object_store::ClientOptions;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector};

/// Time for one request for keys.
const REQUEST_TIME: Duration = Duration::from_secs(10);
const TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
/// AWS's variables that say whom to ask.
const VARIABLES: [(&str, Key); 8] = [
    (TOKEN_FILE, Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        Key::ContainerCredentialsRelativeUri,
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        Key::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        Key::ContainerAuthorizationTokenFile,
    ),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

#[derive(Debug)]
struct Connector(reqwest::Client);

/// What asks for keys at the first request, and again before they expire. Nothing is sent yet.
pub(super) fn provider(bucket: &str, region: &str) -> Result<AwsCredentialProvider, String> {
    let http = Http::to(&format!("https://sts.{region}.amazonaws.com"), || {
        Ok(system_roots())
    })?;
    // All but the token service answer on this machine or its link, where no proxy leads.
    let client = match variable(&[TOKEN_FILE]).and(variable(&["AWS_ROLE_ARN"])) {
        Some(_) => http.client(REQUEST_TIME),
        None => http.client(REQUEST_TIME).no_proxy(),
    };
    let client = client.build().map_err(|error| http.explain(&error))?;
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_retry(super::no_retries())
        .with_http_connector(Connector(client));
    for (name, key) in VARIABLES {
        if let Some((_, value)) = variable(&[name]) {
            builder = builder.with_config(key, value.trim_end_matches('/'));
        }
    }
    let asking = builder.build().map_err(|error| error.to_string())?;
    Ok(asking.credentials().clone())
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}
