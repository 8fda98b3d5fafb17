//! ACLs and quotas.

use chronik_client::admin::acls::request_for_all;
use chronik_client::admin::quotas::Entity;
use chronik_client::{ClientError, ClientResult, Target, check};
use chronik_model::ErrorCode;
use chronik_protocol::messages::alter_client_quotas_request::OpData;
use chronik_protocol::messages::{CreateAclsRequest, DescribeClientQuotasRequest, StrBytes};
use serde_json::Number;

use super::Cluster;
use crate::transfer::state::{Acl, Quota};

/// What was read; or why the client may not read it, which ends no backup.
pub(crate) type Seen<T> = Result<Vec<T>, String>;

impl Cluster {
    /// All ACLs, in order. There are none without an authorizer.
    pub fn acls(&mut self) -> ClientResult<Seen<Acl>> {
        let request = request_for_all();
        let read = self.patiently(None, |it| {
            let answer = it.client.call(Target::Any, &request)?;
            if answer.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                return Ok(Err("its user lacked Describe on the cluster".to_owned()));
            }
            if answer.error_code != ErrorCode::SecurityDisabled.code() {
                let message = answer.error_message.as_deref();
                check(answer.error_code, message, "read the ACLs")?;
            }
            let all = Acl::all_of(&answer).into_iter().collect();
            Ok(Ok(all))
        });
        none_if_unsupported(read)
    }

    /// All quotas, in the order of their entities.
    pub fn quotas(&mut self) -> ClientResult<Seen<Quota>> {
        let request = DescribeClientQuotasRequest::default();
        let read = self.patiently(None, |it| {
            let answer = it.client.call(Target::Any, &request)?;
            if answer.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                return Ok(Err(
                    "its user lacked DescribeConfigs on the cluster".to_owned()
                ));
            }
            let message = answer.error_message.as_deref();
            check(answer.error_code, message, "read the quotas")?;
            let all = answer.entries.into_iter().flatten().map(|entry| {
                let Entity(entity) = Entity::of(&entry);
                let values = entry.values.into_iter();
                Quota {
                    entity,
                    values: values
                        .filter_map(|it| Some((it.key.to_string(), Number::from_f64(it.value)?)))
                        .collect(),
                }
            });
            let mut all: Vec<Quota> = all.collect();
            all.sort_by(|one, other| one.entity.cmp(&other.entity));
            Ok(Ok(all))
        });
        none_if_unsupported(read)
    }

    /// Creates those that are not there. Returns `false` if the cluster has no authorizer.
    pub fn create_acls(&mut self, acls: &[Acl]) -> ClientResult<bool> {
        let creations = acls.iter().map(Acl::creation);
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        self.patiently(None, |it| {
            let results = it.client.call(Target::Any, &request)?.results;
            if results.len() != acls.len() {
                return Err(ClientError::cannot(
                    "create ACLs",
                    "the broker leaves some out",
                ));
            }
            for (acl, result) in acls.iter().zip(results) {
                if result.error_code == ErrorCode::SecurityDisabled.code() {
                    return Ok(false);
                }
                let what = &format!("create the ACL of {} on {}", acl.principal, acl.name);
                check(result.error_code, result.error_message.as_deref(), what)?;
            }
            Ok(true)
        })
    }

    /// Sets all values of the entity, or none.
    pub fn set_quota(&mut self, quota: &Quota) -> ClientResult<()> {
        let what = &format!("set the quotas of {}", quota.title());
        let operations = quota.values.iter().map(|(key, value)| {
            let value = value.as_f64().unwrap_or_default();
            OpData::default().with_key(text(key)).with_value(value)
        });
        let request = Entity(quota.entity.clone()).request(operations.collect());
        self.patiently(None, |it| {
            let result = it.client.call(Target::Any, &request)?.entries.pop();
            let result =
                result.ok_or_else(|| ClientError::cannot(what, "the broker does not say"))?;
            check(result.error_code, result.error_message.as_deref(), what)
        })
    }
}

fn none_if_unsupported<T>(read: ClientResult<Seen<T>>) -> ClientResult<Seen<T>> {
    match read {
        Err(ClientError::Unsupported { .. }) => Ok(Ok(Vec::new())),
        read => read,
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
