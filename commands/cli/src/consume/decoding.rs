//! What `consume` does about records that name a schema.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientResult};
use chronik_model::PartitionIndex;
use chronik_model::batch::RecordView;
use chronik_registry_client::{Decode, Decoded, Decoder, Part};

use super::ConsumeArgs;
use crate::args::{GlobalArgs, RecordFormat};
use crate::output::warn;

/// How long records stay bytes after a registry has failed that nobody asked for.
const PAUSE: Duration = Duration::from_secs(60);

/// The decoder, and what was said about it.
pub(super) struct Decoding {
    decoder: Decoder,
    /// Which parts are decoded.
    parts: &'static [Part],
    /// Whether the user has asked for decoding or named a registry. Only then is a failure of the registry the command's.
    is_demanded: bool,
    paused_until: Option<Instant>,
    has_warned: bool,
}

impl Decoding {
    pub(super) fn new(
        args: &ConsumeArgs,
        format: RecordFormat,
        globals: &GlobalArgs,
    ) -> ClientResult<Self> {
        let parts: &[Part] = match (format, args.decode) {
            (_, Some(Decode::False)) | (RecordFormat::Value, None) => &[],
            (RecordFormat::Value, Some(_)) => &[Part::Value],
            _ => &[Part::Key, Part::Value],
        };
        let is_demanded = args.decode.is_some() || args.registry.registry.is_some();
        let (registry, parts) = match (!parts.is_empty()).then(|| args.registry.open(globals)) {
            Some(Ok(registry)) => (registry, parts),
            Some(Err(error)) if is_demanded => return Err(error),
            Some(Err(error)) => {
                warn(&format!("records are not decoded: {error}"));
                Default::default()
            }
            None => Default::default(),
        };
        Ok(Self {
            decoder: Decoder::new(
                registry,
                args.topic.clone(),
                args.decode.unwrap_or(Decode::Auto),
            ),
            parts,
            is_demanded,
            paused_until: None,
            has_warned: false,
        })
    }

    /// The key and the value, as far as they name a schema. The first that stays bytes gets a warning.
    pub(super) fn decode(
        &mut self,
        client: &mut Client,
        partition: PartitionIndex,
        record: &RecordView<'_>,
    ) -> ClientResult<Vec<(Part, Decoded)>> {
        let mut all = Vec::new();
        for part in self.parts {
            if self.paused_until.is_some_and(|it| Instant::now() < it) {
                break;
            }
            match self.decoder.decode(client, record, *part) {
                Ok(decoded) => all.extend(decoded.map(|it| (*part, it))),
                Err(error) if self.is_demanded => return Err(error),
                Err(error) => {
                    warn(&format!(
                        "records are not decoded for {} s: {error}",
                        PAUSE.as_secs()
                    ));
                    self.paused_until = Some(Instant::now() + PAUSE);
                }
            }
        }
        let fault = all
            .iter()
            .find_map(|(part, it)| Some((part.name(), it.json.as_ref().err()?)));
        if let Some((part, why)) = fault.filter(|_| !self.has_warned) {
            let (partition, offset) = (partition.0, record.offset);
            warn(&format!(
                "the {part} at [{partition}] offset {offset} stays bytes: {why}. -o json has the reason for each such record"
            ));
            self.has_warned = true;
        }
        Ok(all)
    }
}
