//! Whether byte rates hold.
//!
//! Two things together keep a client to its rate: a reply names a delay that covers the debt, and its connection is not read
//! for that time. The debt is at least what the history shows: the bytes of requests in a row, less the burst and the rate
//! for the time from the first request to the last answer.

use std::collections::BTreeMap;

use chronik_model::Mono;

use super::Verdict;
use super::settings::Settings;
use crate::actor::{ActorId, BrokerId};
use crate::history::{BURST_MS, Flow, Setting, Usage, User};

/// Requests of an account that are looked back on.
const LOOKED_BACK: usize = 24;
/// A broker's clock is off by less than one part in so many.
const SKEW: u64 = 1_000;
/// Delays and times are rounded to ms.
const ROUNDING_MS: u64 = 3;

/// Checks that clients stay within their byte rates.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    /// What a process has counted, each with the time of its answer, in that order.
    counted: BTreeMap<(BrokerId, User, Flow), Vec<(Usage, Mono)>>,
    died: BTreeMap<BrokerId, Mono>,
    last: BTreeMap<ActorId, Usage>,
}

impl Quotas {
    /// The next process counts from zero.
    pub(super) fn died(&mut self, at: Mono, broker: BrokerId) {
        self.died.insert(broker, at);
    }

    /// Nothing is answered during the delay of the request before.
    pub(super) fn check_pause(
        &mut self,
        now: Mono,
        actor: ActorId,
        usage: Usage,
        settings: &Settings,
    ) -> Verdict {
        let before = self.last.insert(actor, usage);
        let before = before.filter(|it| it.connection == usage.connection && it.delay_ms > 0);
        // A change of any quota of the client ends the pause.
        let is_steady = |it: &Usage| {
            let flows = [Flow::Produce, Flow::Fetch].map(|flow| Usage { flow, ..*it });
            flows.iter().all(|it| rate(it, settings).is_some())
        };
        let Some(before) = before.filter(is_steady) else {
            return Ok(None);
        };
        if most_ms(before.asked.at, now) >= before.delay_ms {
            return Ok(Some("quotas-pauses"));
        }
        Err(format!("{usage:?} is answered in the delay of {before:?}"))
    }

    /// The delay covers the debt, and there is none without a quota.
    pub(super) fn check_delay(
        &self,
        now: Mono,
        usage: Usage,
        floor: i64,
        settings: &Settings,
    ) -> Verdict {
        match settings.sure(Setting::Quota(usage.asked.user, usage.flow), floor) {
            None => Ok(None),
            Some(None) if usage.delay_ms == 0 => Ok(Some("quotas-none")),
            Some(None) => Err(format!("{usage:?} is delayed without a quota")),
            // A Fetch without records is not counted.
            Some(Some(_)) if usage.bytes == 0 => Ok(None),
            Some(Some(rate)) => self.check_debt(now, usage, rate, settings),
        }
    }

    /// Later requests of the account have to pay for this one, too.
    pub(super) fn count(&mut self, now: Mono, usage: Usage) {
        let account = (usage.asked.broker, usage.asked.user, usage.flow);
        self.counted.entry(account).or_default().push((usage, now));
    }

    fn check_debt(&self, now: Mono, usage: Usage, limit: u32, settings: &Settings) -> Verdict {
        let broker = usage.asked.broker;
        let counted = self.counted.get(&(broker, usage.asked.user, usage.flow));
        let earlier = counted.into_iter().flatten().rev().take(LOOKED_BACK);
        let earlier = earlier.filter(|(_, answered)| *answered <= usage.asked.at);
        let earlier = earlier.map(|(it, _)| it).take_while(|it| {
            self.died.get(&broker).is_none_or(|at| *at < it.asked.at)
                && rate(it, settings) == Some(Some(limit))
        });
        let as_ms = |bytes: u64| bytes * 1_000 / u64::from(limit);
        let (mut bytes, mut since, mut debt_ms) = (0, now, 0);
        for it in [&usage].into_iter().chain(earlier) {
            (bytes, since) = (bytes + it.bytes, since.min(it.asked.at));
            debt_ms = debt_ms.max(as_ms(bytes).saturating_sub(BURST_MS + most_ms(since, now)));
        }
        if usage.delay_ms < debt_ms {
            let what = format!("{usage:?} leaves a debt of {debt_ms} ms at {limit} bytes/s");
            return Err(what);
        }
        if usage.flow == Flow::Fetch && debt_ms > as_ms(usage.bytes) {
            return Err(format!("{usage:?} brings records to a client in debt"));
        }
        Ok((debt_ms > 0).then_some(match usage.flow {
            Flow::Produce => "quotas-produce-debts",
            Flow::Fetch => "quotas-fetch-debts",
        }))
    }
}

/// The quota, if it was surely the same from the request until now.
fn rate(usage: &Usage, settings: &Settings) -> Option<Option<u32>> {
    let floor = settings.floor(usage.asked.broker, usage.asked.at);
    settings.sure(Setting::Quota(usage.asked.user, usage.flow), floor)
}

/// The most that a broker may have measured between two times.
const fn most_ms(from: Mono, until: Mono) -> u64 {
    let ms = (until.0 - from.0) / 1_000_000;
    ms + ms / SKEW + ROUNDING_MS
}
