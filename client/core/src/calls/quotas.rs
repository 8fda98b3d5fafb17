//! Quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;

use chronik_model::IntoBTree;
use chronik_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use chronik_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::text;
use crate::error::check;
use crate::{Answer, BrokerError, TypedCall};

/// Whose quota: names by type, where `None` is the default of its type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// Values by entity and key.
pub type Quotas = BTreeMap<QuotaEntity, BTreeMap<String, f64>>;

/// Keys with their new values. One without a value is removed.
pub type QuotaEdits = Vec<(String, Option<f64>)>;

/// All quotas.
pub fn describe_quotas() -> TypedCall<DescribeClientQuotasRequest, Answer<Quotas>> {
    TypedCall::new(DescribeClientQuotasRequest::default(), |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let mut all = Quotas::new();
        for entry in response.entries.iter().flatten() {
            let entity = entry.entity.iter().map(|it| {
                let name = it.entity_name.as_ref().map(ToString::to_string);
                (it.entity_type.to_string(), name)
            });
            let values = entry.values.iter().map(|it| (it.key.to_string(), it.value));
            all.entry(entity.into_btree()).or_default().extend(values);
        }
        Ok(all)
    })
}

/// Changes all keys of an entity, or none, and answers for each entity in their order.
pub fn alter_quotas(
    changes: &[&(QuotaEntity, QuotaEdits)],
) -> TypedCall<AlterClientQuotasRequest, Vec<Answer>> {
    let entries = changes.iter().map(|(entity, edits)| {
        let parts = entity.iter().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.as_deref().map(text))
        });
        let operations = edits.iter().map(|(key, value)| {
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        });
        EntryData::default()
            .with_entity(parts.collect())
            .with_ops(operations.collect())
    });
    let request = AlterClientQuotasRequest::default().with_entries(entries.collect());
    let asked = Vec::from_iter(changes.iter().map(|it| it.0.clone()));
    TypedCall::new(request, move |response| {
        let told = response.entries.iter().map(|entry| {
            let entity = entry.entity.iter().map(|it| {
                let name = it.entity_name.as_ref().map(ToString::to_string);
                (it.entity_type.to_string(), name)
            });
            let answer = check(entry.error_code, entry.error_message.as_deref());
            (entity.into_btree(), answer)
        });
        let told: BTreeMap<QuotaEntity, Answer> = told.into_btree();
        let answer = |it| told.get(it).cloned().unwrap_or(Err(BrokerError::LEFT_OUT));
        asked.iter().map(answer).collect()
    })
}
