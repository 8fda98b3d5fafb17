//! The versions that a broker speaks.

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, IntoBTree};
use chronik_protocol::api::{Api, Versions};
use chronik_protocol::messages::ApiVersionsRequest;
use chronik_protocol::own::OWN_CLIENT;

use crate::error::check;
use crate::{Answer, TypedCall};

/// By API key.
#[derive(Debug, Default)]
pub struct BrokerVersions(BTreeMap<i16, Versions>);

impl BrokerVersions {
    /// The first call of a connection. Send it in its highest version, and in its lowest if that [`Self::is_too_new`] (KIP-511).
    pub fn ask() -> TypedCall<ApiVersionsRequest, Answer<Self>> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(OWN_CLIENT.into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        TypedCall::new(request, |response| {
            check(response.error_code, None)?;
            let apis = response.api_keys.iter().map(|api| {
                let (min, max) = (api.min_version, api.max_version);
                (api.api_key, Versions { min, max })
            });
            Ok(Self(apis.into_btree()))
        })
    }

    /// Whether the body of a response to [`Self::ask`] refuses its version. That body is in version 0, whatever was asked.
    #[must_use]
    pub fn is_too_new(body: &[u8]) -> bool {
        body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes())
    }

    /// Those of one API; `None` if the broker lacks it.
    #[must_use]
    pub fn of(&self, key: i16) -> Option<Versions> {
        self.0.get(&key).copied()
    }

    /// The highest of `ours` that the broker speaks.
    #[must_use]
    pub fn highest<A: Api>(&self, ours: Versions) -> Option<i16> {
        ours.highest_common(self.of(A::KEY)?)
    }
}
