//! ACLs and quotas.

use std::collections::BTreeMap;

use chronik_client::{ClientError, ClientResult, OrRefused, Target, calls};
use chronik_model::{ErrorCode, IntoBTree};
use serde_json::Number;

use super::Cluster;
use crate::transfer::state::{Acl, Quota};

/// What was read; or why the client may not read it, which ends no backup.
pub(crate) type Seen<T> = Result<Vec<T>, String>;

impl Cluster {
    /// All ACLs, in order. There are none without an authorizer.
    pub fn acls(&mut self) -> ClientResult<Seen<Acl>> {
        let call = calls::describe_acls();
        let read = self.with_retries(None, |it| match it.client.call(Target::Any, &call)? {
            Err(error) if error.is(ErrorCode::ClusterAuthorizationFailed) => {
                Ok(Err("its user lacked Describe on the cluster".to_owned()))
            }
            Err(error) if error.is(ErrorCode::SecurityDisabled) => Ok(Ok(Vec::new())),
            answer => Ok(Ok(Vec::from_iter(answer.or_refused("read the ACLs")?))),
        });
        none_if_unsupported(read)
    }

    /// Whether ACLs count in this cluster.
    pub fn has_authorizer(&mut self) -> ClientResult<bool> {
        let call = calls::describe_acls();
        self.with_retries(None, |it| {
            let answer = it.client.call(Target::Any, &call)?;
            Ok(!answer.is_err_and(|error| error.is(ErrorCode::SecurityDisabled)))
        })
    }

    /// All quotas, in the order of their entities.
    pub fn quotas(&mut self) -> ClientResult<Seen<Quota>> {
        let call = calls::describe_quotas();
        let number = |(key, value)| Some((key, Number::from_f64(value)?));
        let quota = |(entity, values): (_, BTreeMap<_, _>)| Quota {
            entity,
            values: values.into_iter().filter_map(number).into_btree(),
        };
        let read = self.with_retries(None, |it| match it.client.call(Target::Any, &call)? {
            Err(error) if error.is(ErrorCode::ClusterAuthorizationFailed) => Ok(Err(
                "its user lacked DescribeConfigs on the cluster".to_owned(),
            )),
            answer => {
                let all = answer.or_refused("read the quotas")?;
                Ok(Ok(all.into_iter().map(quota).collect()))
            }
        });
        none_if_unsupported(read)
    }

    /// Creates those that are not there. Returns `false` if the cluster has no authorizer.
    pub fn create_acls(&mut self, acls: &[Acl]) -> ClientResult<bool> {
        let call = calls::create_acls(acls);
        self.with_retries(None, |it| {
            let results = it.client.call(Target::Any, &call)?;
            if results.len() != acls.len() {
                return Err(ClientError::cannot(
                    "create ACLs",
                    "the broker leaves some out",
                ));
            }
            for (acl, result) in acls.iter().zip(results) {
                if matches!(&result, Err(error) if error.is(ErrorCode::SecurityDisabled)) {
                    return Ok(false);
                }
                let what = &format!("create the ACL of {} on {}", acl.principal, acl.name);
                result.or_refused(what)?;
            }
            Ok(true)
        })
    }

    /// Sets all values of the entity, or none.
    pub fn set_quota(&mut self, quota: &Quota) -> ClientResult<()> {
        let what = &format!("set the quotas of {}", quota.title());
        let values = quota.values.iter();
        let values = values.map(|(key, it)| (key.clone(), Some(it.as_f64().unwrap_or_default())));
        let call = calls::alter_quotas(&[&(quota.entity.clone(), values.collect())]);
        self.with_retries(None, |it| {
            let answers = it.client.call(Target::Any, &call)?;
            answers.into_iter().try_for_each(|it| it.or_refused(what))
        })
    }
}

fn none_if_unsupported<T>(read: ClientResult<Seen<T>>) -> ClientResult<Seen<T>> {
    match read {
        Err(ClientError::Unsupported { .. }) => Ok(Ok(Vec::new())),
        read => read,
    }
}
