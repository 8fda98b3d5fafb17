//! Where a bucket is, as whom to ask, and whom to trust: from the settings, or else from AWS's own variables.

use chronik_tls::{Http, system_roots, variable};
use http::Uri;
use object_store::aws::AmazonS3Builder;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::platform;
use crate::Settings;
use crate::store::User;

const VARIABLES: Names = Names {
    endpoint: "AWS_ENDPOINT_URL",
    region: "AWS_REGION",
    keys: "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN",
};
const SETTINGS: Names = Names {
    endpoint: "rsm.config.storage.s3.endpoint.url",
    region: "rsm.config.storage.s3.region",
    keys: "rsm.config.storage.aws.access.key.id and .secret.access.key",
};

/// The settings for S3.
pub(super) struct Environment {
    /// It has keys, or a provider of them. With neither, the library would ask the cloud's metadata address.
    pub(super) builder: AmazonS3Builder,
    /// The bucket's address.
    pub(super) url: Uri,
    pub(super) has_session_token: bool,
    pub(super) names: Names,
}

/// Where the operator has given each value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names {
    pub(super) endpoint: &'static str,
    pub(super) region: &'static str,
    pub(super) keys: &'static str,
}

/// Access key id, secret, and the token of temporary keys.
type Signer = (String, String, Option<String>);

impl Environment {
    /// # Errors
    /// Which setting or variable is missing or wrong.
    pub(super) fn read(bucket: &str, settings: &Settings, user: User) -> Result<Self, String> {
        let source = |is_set| if is_set { SETTINGS } else { VARIABLES };
        let names = Names {
            endpoint: source(settings.endpoint.is_some()).endpoint,
            region: source(settings.region.is_some()).region,
            keys: source(settings.keys.is_some()).keys,
        };
        let signer = allowed(signer(settings)?, settings, user)?;
        let region = match &settings.region {
            Some(region) => Some(checked(names.region, region)?),
            None => value(&["AWS_REGION", "AWS_DEFAULT_REGION"])?,
        };
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = match &settings.endpoint {
            Some(endpoint) => Some(checked(names.endpoint, endpoint)?),
            None => value(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?,
        };
        let (text, url) = address(bucket, &region, endpoint.as_deref(), names)?;
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(&region)
            // The library adds no name of a bucket to such an endpoint.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(text);
        Ok(Self {
            has_session_token: matches!(signer, Some((_, _, Some(_)))),
            builder: match signer {
                Some((id, secret, token)) => {
                    let signed = builder
                        .with_access_key_id(id)
                        .with_secret_access_key(secret);
                    token.into_iter().fold(signed, AmazonS3Builder::with_token)
                }
                None => builder.with_credentials(platform::provider(bucket, &region)?),
            },
            url,
            names,
        })
    }

    /// The way to the bucket. It trusts the system's authorities, and those of `AWS_CA_BUNDLE`.
    pub(super) fn http(&self) -> Result<Http, String> {
        Http::to(&self.url.to_string(), || {
            let mut roots = system_roots();
            if let Some((name, path)) = variable(&["AWS_CA_BUNDLE"]) {
                let read = CertificateDer::pem_file_iter(&path);
                let read: Result<Vec<_>, _> = read.and_then(Iterator::collect);
                roots.extend(read.map_err(|why| format!("cannot read {name}, {path}: {why}"))?);
            }
            Ok(roots)
        })
    }
}

/// The keys of the settings, or else those of the environment.
fn signer(settings: &Settings) -> Result<Option<Signer>, String> {
    if let Some(keys) = &settings.keys {
        let id = checked(SETTINGS.keys, &keys.id)?;
        return Ok(Some((id, checked(SETTINGS.keys, &keys.secret)?, None)));
    }
    match value(&["AWS_ACCESS_KEY_ID"])?.zip(value(&["AWS_SECRET_ACCESS_KEY"])?) {
        Some((id, secret)) => Ok(Some((id, secret, value(&["AWS_SESSION_TOKEN"])?))),
        None => Ok(None),
    }
}

/// `None` only if the operator lets the platform be asked.
fn allowed(
    signer: Option<Signer>,
    settings: &Settings,
    user: User,
) -> Result<Option<Signer>, String> {
    match user {
        _ if signer.is_some() || settings.may_ask_platform => Ok(signer),
        User::Backup(_) => Err(
            "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for a server that is not AWS's"
                .to_owned(),
        ),
        User::Tier => Err(
            "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. A node also takes the role of its instance or pod, with chronik.remote.credentials=platform"
                .to_owned(),
        ),
    }
}

/// The address of a bucket, as text and parsed. The library panics at one that either of its two parsers refuses.
fn address(
    bucket: &str,
    region: &str,
    endpoint: Option<&str>,
    names: Names,
) -> Result<(String, Uri), String> {
    let text = match endpoint {
        Some(endpoint) => format!("{}/{bucket}", endpoint.trim_end_matches('/')),
        // AWS's certificate does not cover a name with dots.
        None if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com/{bucket}"),
        None => format!("https://{bucket}.s3.{region}.amazonaws.com"),
    };
    let is_plain = !text.contains(['@', '?', '#']) && reqwest::Url::parse(&text).is_ok();
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
    match (text.parse().ok().filter(is_http), endpoint) {
        (Some(url), _) if is_plain => Ok((text, url)),
        (_, Some(_)) => Err(format!(
            "{} must begin with http:// or https://, and go on with a host and no user",
            names.endpoint
        )),
        (_, None) => Err(format!("{region:?} is no region: check {}", names.region)),
    }
}

/// The value of the first of these variables that has one.
fn value(names: &[&'static str]) -> Result<Option<String>, String> {
    let found = variable(names).map(|(name, value)| checked(name, &value));
    found.transpose()
}

/// The library panics at a value that no header can hold.
fn checked(name: &str, value: &str) -> Result<String, String> {
    if value.contains(char::is_control) {
        return Err(format!(
            "{name} has a line break or another control character: remove it"
        ));
    }
    Ok(value.to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn without_keys_only_the_operator_lets_the_platform_be_asked() {
        let mut settings = Settings::at("s3://b");
        assert!(allowed(None, &settings, User::Backup(Duration::ZERO)).is_err());
        let refusal = allowed(None, &settings, User::Tier).unwrap_err();
        assert!(refusal.contains("chronik.remote.credentials=platform"));
        settings.may_ask_platform = true;
        assert_eq!(allowed(None, &settings, User::Tier), Ok(None));
    }

    #[test]
    fn the_address_of_a_bucket_is_one_that_requests_can_have() {
        let check = |bucket, region, endpoint, expected: Option<&str>| {
            let found = address(bucket, region, endpoint, VARIABLES)
                .ok()
                .map(|it| it.0);
            assert_eq!(found.as_deref(), expected, "{endpoint:?}");
        };
        check("b", "r", None, Some("https://b.s3.r.amazonaws.com"));
        check("a.b", "r", None, Some("https://s3.r.amazonaws.com/a.b"));
        check("b", "r", Some("http://h:1/x/"), Some("http://h:1/x/b"));
        check("b", "eu west", None, None);
        for endpoint in [
            "h:1",
            "ftp://h",
            "http://${H}",
            "http://h:99999",
            "http://u:p@h",
        ] {
            check("b", "r", Some(endpoint), None);
        }
    }
}
