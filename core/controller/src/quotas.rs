//! AlterClientQuotas at the controller, and the bytes of a quota. Entities and values were checked when they were parsed.

use std::sync::Arc;

use chronik_security::quotas::{Change, Entity, EntityType, Key, Quotas, Rate};

use crate::codec::{DecodeError, Reader, Writer};
use crate::controller::{Context, Outcome};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::ControllerReply;

impl MetadataImage {
    /// The quotas of clients. The pointer stays the same until one of them changes.
    #[must_use]
    pub const fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }
}

/// Records for the changes that change anything.
pub(crate) fn alter(context: &Context<'_>, changes: &[Change]) -> Outcome {
    let quotas = context.image.quotas();
    let is_news = |change: &&Change| quotas.get(&change.entity, change.key) != change.rate;
    let news = changes.iter().filter(is_news).cloned();
    Outcome {
        records: news.map(MetadataRecord::Quota).collect(),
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

pub(crate) fn encode(change: &Change, out: &mut Writer) {
    let parts: Vec<_> = change.entity.parts().collect();
    out.list(&parts, |(entity_type, name), out| {
        out.u8(*entity_type as u8);
        out.optional_string(name.as_str());
    });
    out.u8(change.key as u8);
    out.bool(change.rate.is_some());
    if let Some(rate) = change.rate {
        out.u64(rate.get().to_bits());
    }
}

pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Change, DecodeError> {
    let parts = reader.list(|it| {
        let entity_type = EntityType::ALL.get(usize::from(it.u8()?));
        let entity_type = entity_type.ok_or(DecodeError::Invalid("entity type"))?;
        Ok((entity_type.name(), it.optional_string("entity name")?))
    })?;
    let entity = Entity::parse(parts).or(Err(DecodeError::Invalid("entity")))?;
    let key = Key::ALL.get(usize::from(reader.u8()?)).copied();
    let key = key.filter(|key| entity.takes(*key));
    let key = key.ok_or(DecodeError::Invalid("quota key"))?;
    let rate = match reader.bool("quota")? {
        true => {
            Some(Rate::new(f64::from_bits(reader.u64()?)).ok_or(DecodeError::Invalid("quota"))?)
        }
        false => None,
    };
    Ok(Change { entity, key, rate })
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
        let request = ControllerRequest::AlterQuotas(changes.clone());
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
