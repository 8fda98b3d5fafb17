//! AWS's own variables, which say where a bucket is, as whom to ask, and whom to trust.

use chronik_tls::{Http, system_roots, variable};
use http::Uri;
use object_store::aws::AmazonS3Builder;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// The settings for S3 that the environment gives.
pub(super) struct Environment {
    /// It has keys. Without any, the library would ask the cloud's metadata address for some.
    pub(super) builder: AmazonS3Builder,
    /// The bucket's address.
    pub(super) url: Uri,
    pub(super) has_session_token: bool,
}

impl Environment {
    /// # Errors
    /// Which variable is missing or wrong.
    pub(super) fn read(bucket: &str) -> Result<Self, String> {
        let keys = value(&["AWS_ACCESS_KEY_ID"])?.zip(value(&["AWS_SECRET_ACCESS_KEY"])?);
        let (key_id, secret) = keys.ok_or(
            "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for a server that is not AWS's",
        )?;
        let region = value(&["AWS_REGION", "AWS_DEFAULT_REGION"])?;
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = value(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
        let (text, url) = address(bucket, &region, endpoint.as_deref())?;
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            // The library adds no name of a bucket to such an endpoint.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(text)
            .with_access_key_id(key_id)
            .with_secret_access_key(secret);
        let token = value(&["AWS_SESSION_TOKEN"])?;
        Ok(Self {
            has_session_token: token.is_some(),
            builder: token.into_iter().fold(builder, AmazonS3Builder::with_token),
            url,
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

/// The address of a bucket, as text and parsed. The library panics at one that either of its two parsers refuses.
fn address(bucket: &str, region: &str, endpoint: Option<&str>) -> Result<(String, Uri), String> {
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
        (_, Some(_)) => Err(
            "AWS_ENDPOINT_URL must begin with http:// or https://, and go on with a host and no user"
                .to_owned(),
        ),
        (_, None) => Err(format!("{region:?} is no region: check AWS_REGION")),
    }
}

/// The value of the first of these variables that has one. The library panics at one that no header can hold.
fn value(names: &[&'static str]) -> Result<Option<String>, String> {
    match variable(names) {
        Some((name, value)) if value.contains(char::is_control) => Err(format!(
            "{name} has a line break or another control character: remove it"
        )),
        found => Ok(found.map(|(_, value)| value)),
    }
}

#[cfg(test)]
mod tests {
    use super::address;

    #[test]
    fn the_address_of_a_bucket_is_one_that_requests_can_have() {
        let check = |bucket, region, endpoint, expected: Option<&str>| {
            let found = address(bucket, region, endpoint).ok().map(|it| it.0);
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
