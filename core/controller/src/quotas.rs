//! AlterClientQuotas at the controller, and the bytes of a quota. Entities and values were checked when they were parsed.

use std::sync::Arc;

use chronik_model::codec::{Decode, Encode, Input};
use chronik_model::{Form, Principal, TopicId};
use chronik_security::quotas::{Change, Entity, EntityType, Key, Quotas, Rate};

use crate::codec::DecodeError;
use crate::codec::metadata::{Reader, Writer};
use crate::config_history::ChangedKey;
use crate::controller::{Context, Outcome};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::{ConfigResource, ControllerReply};

impl MetadataImage {
    /// The quotas of clients. The pointer stays the same until one of them changes.
    #[must_use]
    pub const fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }
}

/// Records for the changes that change anything, and those of the history behind them.
pub(crate) fn alter(context: &Context<'_>, changes: &[Change], user: Option<&str>) -> Outcome {
    let quotas = context.image.quotas();
    let is_news = |change: &&Change| quotas.get(&change.entity, change.key) != change.rate;
    let news = Vec::from_iter(changes.iter().filter(is_news).cloned());
    let mut records = Vec::from_iter(news.iter().cloned().map(MetadataRecord::Quota));
    let numbers = context
        .image
        .config_history()
        .last_change()
        .saturating_add(1)..=u64::MAX;
    let has_history = (context.image.level()).covers(Form::Field("quota history").level());
    let by_entity = news.chunk_by(|one, next| one.entity == next.entity);
    for (of_entity, change) in by_entity.zip(numbers).filter(|_| has_history) {
        records.extend(of_entity.iter().map(|it| {
            let text = |rate: Option<Rate>| rate.map(|it| it.get().to_string());
            let changed = ChangedKey {
                change,
                at_ms: context.now.wall_ms,
                user: user.map_or_else(|| Principal::ANONYMOUS.to_string(), str::to_owned),
                resource: ConfigResource::Quota(it.entity.to_string()),
                topic_id: TopicId::ZERO,
                key: it.key.name().to_owned(),
                values: Some((text(quotas.get(&it.entity, it.key)), text(it.rate))),
            };
            MetadataRecord::ConfigChanged(changed.discreet())
        }));
    }
    Outcome {
        records,
        reply: ControllerReply::Partitions(vec![Ok(())]),
    }
}

/// All quotas, for a snapshot.
pub(crate) fn records(quotas: &Quotas) -> impl Iterator<Item = MetadataRecord> {
    quotas.entries().flat_map(|(entity, rates)| {
        rates.iter().map(|(key, rate)| {
            MetadataRecord::Quota(Change {
                entity: entity.clone(),
                key: *key,
                rate: Some(*rate),
            })
        })
    })
}

impl Encode<Writer<'_>> for Change {
    fn write(&self, out: &mut Writer<'_>) {
        let parts = self.entity.parts();
        Vec::from_iter(parts.map(|(kind, name)| (kind as u8, name.as_str()))).write(out);
        (self.key as u8).write(out);
        self.rate.map(|rate| rate.get().to_bits()).write(out);
    }
}

impl Decode<Reader<'_>> for Change {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let parts = input.read::<Vec<(EntityType, _)>>()?.into_iter();
        let entity = Entity::parse(parts.map(|(kind, name)| (kind.name(), name)));
        let entity = entity.or(Err(DecodeError::Invalid("entity")))?;
        let key = Key::ALL.get(usize::from(input.read::<u8>()?)).copied();
        let key = key.filter(|key| entity.takes(*key));
        let key = key.ok_or(DecodeError::Invalid("quota key"))?;
        let rate = |bits| Rate::new(f64::from_bits(bits)).ok_or(DecodeError::Invalid("quota"));
        let rate = input.read::<Option<u64>>()?.map(rate).transpose()?;
        Ok(Self { entity, key, rate })
    }
}

impl Decode<Reader<'_>> for EntityType {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let known = Self::ALL.get(usize::from(input.read::<u8>()?)).copied();
        known.ok_or(DecodeError::Invalid("entity type"))
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::Offset;

    use super::*;
    use crate::{ControllerRequest, MetadataDelta};
    use crate::{decode_batch, decode_snapshot, encode_batch, encode_snapshot};

    #[test]
    fn quotas_survive_requests_entries_and_snapshots() {
        let client = Entity::parse([("user", Some("alice")), ("client-id", None)]).unwrap();
        let address = Entity::parse([("ip", Some("::1"))]).unwrap();
        let asked = [
            ("request_percentage", Some(0.5)),
            ("consumer_byte_rate", None),
        ];
        let mut changes = Change::parse(&client, &asked).unwrap();
        changes
            .extend(Change::parse(&address, &[("connection_creation_rate", Some(3.0))]).unwrap());
        let request = ControllerRequest::AlterQuotas(changes.clone(), Some("User:ann".to_owned()));
        assert_eq!(ControllerRequest::decode(&request.encode()), Ok(request));

        let records: Vec<_> = changes.into_iter().map(MetadataRecord::Quota).collect();
        assert_eq!(decode_batch(&encode_batch(&records)).unwrap(), records);
        let kind = encode_batch(&records)[1];
        assert!(kind >= 0x80, "a version without quotas skips them");
        let (mut image, mut delta) = (MetadataImage::default(), MetadataDelta::default());
        image
            .replay_entry(Offset(1), 1, &records, &mut delta)
            .unwrap();
        assert_eq!(image.quotas().entries().count(), 2);
        assert_eq!(decode_snapshot(&encode_snapshot(&image)).unwrap(), image);
    }
}
