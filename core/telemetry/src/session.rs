//! The requests of one instance on one connection: how often they may come, and what a push must be.

use chronik_model::compression::{Codec, Decompressor};
use chronik_model::{ErrorCode, Mono};

use crate::{InstanceId, Reading, Terms, otlp};

/// Clients count whole milliseconds, so they may be a little early.
const SLACK_MS: i64 = 2;

/// What a connection remembers of its instance.
#[derive(Debug)]
pub struct Session {
    instance: InstanceId,
    /// Tells the session from others of the same instance.
    pub(crate) token: [u8; 16],
    /// The id of the terms to which the rest refers.
    terms_id: Option<i32>,
    /// When the last request that was in time came, and whether it was a push.
    last: Option<(Mono, bool)>,
    /// The last push was refused in a way that makes clients ask for their terms again.
    must_ask: bool,
    has_ended: bool,
}

/// A PushTelemetry request.
#[derive(Debug, Clone, Copy)]
pub struct Push<'a> {
    /// The id of the terms that the client knows.
    pub terms_id: i32,
    /// The client is closing. This push may come at any time, and no other may follow.
    pub is_last: bool,
    /// The number of a [`Codec`].
    pub compression: i8,
    /// `MetricsData` of OpenTelemetry's protocol, compressed.
    pub metrics: &'a [u8],
}

impl Session {
    /// A session without requests. `token` is random.
    #[must_use]
    pub const fn new(instance: InstanceId, token: [u8; 16]) -> Self {
        Self {
            instance,
            token,
            terms_id: None,
            last: None,
            must_ask: false,
            has_ended: false,
        }
    }

    /// Whose session it is.
    #[must_use]
    pub const fn instance(&self) -> InstanceId {
        self.instance
    }

    /// The client asks for its terms.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED within an interval of its last request, unless it has a reason to ask.
    pub fn ask(&mut self, now: Mono, terms: &Terms) -> Result<(), ErrorCode> {
        self.follow(terms);
        if self.is_due(now, terms) {
            self.last = Some((now, false));
        } else if !self.must_ask {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.must_ask = false;
        Ok(())
    }

    /// Checks and reads a push. `max_bytes` bounds it before and after decompression. A push is not read if its terms name
    /// no metrics.
    ///
    /// # Errors
    /// Kafka's code: INVALID_RECORD for one that is damaged or unpacks to too much.
    pub fn push(
        &mut self,
        now: Mono,
        terms: &Terms,
        push: Push<'_>,
        max_bytes: usize,
    ) -> Result<Reading, ErrorCode> {
        self.follow(terms);
        let admitted = self.admit(now, terms, push);
        self.has_ended |= push.is_last;
        self.must_ask = matches!(
            admitted,
            Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType)
        );
        let codec = admitted?;
        if push.metrics.len() > max_bytes {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        if push.metrics.is_empty() || terms.metrics.is_empty() {
            return Ok(Reading::default());
        }
        let mut scratch = Decompressor::new();
        let plain = scratch.decompress(codec, push.metrics, max_bytes).ok();
        let reading = plain.and_then(|plain| otlp::read(plain, terms));
        reading.ok_or(ErrorCode::InvalidRecord)
    }

    fn admit(&mut self, now: Mono, terms: &Terms, push: Push<'_>) -> Result<Codec, ErrorCode> {
        if self.has_ended {
            return Err(ErrorCode::InvalidRequest);
        }
        // Clients spread their first push over time, so it may come early.
        let is_first = matches!(self.last, Some((_, false)));
        if is_first || self.is_due(now, terms) {
            self.last = Some((now, true));
        } else if !push.is_last {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if push.terms_id != terms.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let codec = Codec::from_id(push.compression.cast_unsigned());
        codec.ok_or(ErrorCode::UnsupportedCompressionType)
    }

    /// New terms begin without a past.
    fn follow(&mut self, terms: &Terms) {
        if self.terms_id != Some(terms.id) {
            *self = Self::new(self.instance, self.token);
            self.terms_id = Some(terms.id);
        }
    }

    fn is_due(&self, now: Mono, terms: &Terms) -> bool {
        let wait_ms = i64::from(terms.interval_ms) - SLACK_MS;
        self.last.is_none_or(|(at, _)| at.plus_ms(wait_ms) <= now)
    }
}
