//! A registry in memory.

use std::collections::BTreeMap;

use chronik_model::TopicName;
use chronik_schema::{Format, Picker, Rules, Schema, SchemaId};

use super::Stored;
use crate::{Known, Naming, Part, Schemas};

/// By default it has nothing, and nothing is decoded.
#[derive(Debug, Default, Clone)]
pub(super) struct Registry {
    /// With whether the schema is named in a header.
    pub(super) decoded: Vec<(Part, bool)>,
    pub(super) schemas: BTreeMap<SchemaId, (Format, &'static str)>,
    pub(super) is_down: bool,
    pub(super) questions: usize,
}

impl Registry {
    fn ask(&mut self) -> Result<(), String> {
        self.questions += 1;
        match self.is_down {
            true => Err("no registry".to_owned()),
            false => Ok(()),
        }
    }
}

impl Schemas for Registry {
    fn decodes(&mut self, _: &TopicName, part: Part, naming: Naming) -> Result<bool, String> {
        self.ask()?;
        Ok(self.decoded.contains(&(part, naming == Naming::Header)))
    }

    fn schema(
        &mut self,
        _: &TopicName,
        _: Part,
        id: SchemaId,
    ) -> Result<Result<Known, String>, String> {
        self.ask()?;
        let known = self.schemas.get(&id).map(|(format, text)| Known {
            picker: Picker::new(Schema::parse(*format, text, &[], Rules::Stored).unwrap()),
            fingerprint: u64::from(crc32c::crc32c(text.as_bytes())) << 1,
            text_bytes: text.len(),
        });
        Ok(known.ok_or_else(|| "unknown".to_owned()))
    }
}

/// A search asks the registry of the first partition.
impl Schemas for Stored {
    fn decodes(&mut self, topic: &TopicName, part: Part, naming: Naming) -> Result<bool, String> {
        let Some(first) = self.partitions.first_mut() else {
            return Ok(false);
        };
        first.registry.decodes(topic, part, naming)
    }

    fn schema(
        &mut self,
        topic: &TopicName,
        part: Part,
        id: SchemaId,
    ) -> Result<Result<Known, String>, String> {
        self.partitions[0].registry.schema(topic, part, id)
    }
}
