//! The dry run of a change: every leader is asked about its own partitions, and the answers are added up.

use std::collections::BTreeSet;

use chronik_client::{Call, Client, ClientResult, calls, plain};
use chronik_model::words::{count, size};
use chronik_model::{IntoBTree, NodeId, calendar};
use chronik_protocol::messages::describe_configs_response::DescribeConfigsResult;
use chronik_status::config::{Answer, DataEffect, DryRun, KeyChange, Question};
use serde_json::{Value, json};

use super::questions::{Asked, Told, ask_each};
use super::{Alteration, ConfigResource, ask_broker, target, warnings_of_each, words};
use crate::guard::{self, Losses};

/// What a change would do.
#[derive(Debug)]
pub struct Forecast {
    /// With the effect on the partitions of all leaders that answered.
    plan: DryRun,
    /// The brokers do not know the question, as Apache Kafka does not.
    is_unknown: bool,
    /// The keys as other leaders see them, where that differs. One that returns to its default can have another value at each.
    views: Vec<Vec<KeyChange>>,
    silent: Vec<Silent>,
    losses: Losses,
    /// See [`Alteration::warnings`].
    risks: Vec<String>,
}

/// A leader that did not answer.
#[derive(Debug)]
struct Silent {
    broker: i32,
    partitions: u64,
    reason: String,
}

impl Forecast {
    /// Asks about changes that the controller has found valid: any one, or several of different topics, or of different groups.
    ///
    /// # Errors
    /// The first broker that is asked does not answer. Others are only named.
    pub fn of_each(client: &mut Client, alterations: &[&Alteration]) -> ClientResult<Vec<Self>> {
        let Some(first) = alterations.first() else {
            return Ok(Vec::new());
        };
        let asked = Vec::from_iter(alterations.iter().map(|it| dry_run_of(it)));
        let send = |client: &mut Client, request| client.call(target(&first.resource), &request);
        let told = ask_each(client, &send, &Vec::from_iter(&asked))?;
        let mut all = Vec::from_iter(
            alterations
                .iter()
                .zip(told)
                .map(|(it, told)| Self::new(it, told)),
        );
        let leaders = all.iter().flat_map(|it| it.plan.leaders.keys().copied());
        for broker in leaders.into_btree::<BTreeSet<_>>() {
            let is_led = |it: &Self| it.plan.leaders.contains_key(&broker);
            let (led, asked): (Vec<_>, Vec<_>) =
                all.iter_mut().zip(&asked).filter(|it| is_led(it.0)).unzip();
            let send = |client: &mut Client, request| ask_broker(client, NodeId(broker), request);
            let mut told = ask_each(client, &send, &asked).map(Vec::into_iter);
            for forecast in led {
                let told = told.as_mut().map_err(|it| it.to_string());
                forecast.add(broker, told.map(|it| it.next()?.answer));
            }
        }
        find_losses(client, alterations, &mut all)?;
        let drafts = alterations.iter().zip(&all);
        let drafts = drafts.map(|(it, forecast)| it.draft().filter(|_| !forecast.is_unknown));
        let risks = warnings_of_each(client, drafts);
        (all.iter_mut().zip(risks)).for_each(|(it, risks)| it.risks = risks);
        Ok(all)
    }

    /// From the answer of the first broker. The leaders of its plan are those that have yet to be asked.
    fn new(alteration: &Alteration, told: Told) -> Self {
        let (plan, is_unknown) = if let Some(Answer::DryRun(mut plan)) = told.answer {
            plan.leaders.remove(&plan.broker);
            (plan, false)
        } else {
            // Log levels do nothing to records.
            let is_unknown = !matches!(alteration.resource, ConfigResource::BrokerLogger(_));
            (keys_only(alteration, told.described.as_ref()), is_unknown)
        };
        Self {
            plan,
            is_unknown,
            views: Vec::new(),
            silent: Vec::new(),
            losses: Losses::default(),
            risks: Vec::new(),
        }
    }

    /// Adds what another leader has said, or why it has not.
    fn add(&mut self, broker: i32, told: Result<Option<Answer>, String>) {
        let plan = &mut self.plan;
        let partitions = plan.leaders.remove(&broker).unwrap_or(0);
        let reason = match told {
            Ok(Some(Answer::DryRun(theirs))) if theirs.broker == broker => {
                // Brokers can have other defaults, so each knows best which of its partitions are concerned.
                let own = theirs.leaders.get(&broker).copied().unwrap_or(0);
                plan.partitions = (plan.partitions.saturating_sub(partitions)).saturating_add(own);
                plan.effect.add(&theirs.effect);
                plan.deleted.extend(theirs.deleted);
                let times = theirs.counted_from_ms.into_iter();
                times.for_each(|(topic, time_ms)| plan.count_from(topic, time_ms));
                self.views
                    .extend(Some(theirs.keys).filter(|it| *it != plan.keys));
                return;
            }
            Ok(_) => "it is away, does not know the topic, or makes no dry runs".to_owned(),
            Err(reason) => reason,
        };
        self.silent.push(Silent {
            broker,
            partitions,
            reason,
        });
    }

    pub(super) fn into_losses(self) -> Losses {
        self.losses
    }

    /// What retention would delete of one replica of each partition; `None` if the figures are not complete.
    pub(crate) fn deleted_bytes(&self) -> Option<u64> {
        (self.is_complete() && self.plan.partitions > 0).then_some(self.plan.effect.deleted_bytes)
    }

    /// What would not work after the change, although it is allowed.
    pub fn warning(&self) -> Option<&str> {
        self.plan.warning.as_deref()
    }

    /// That, and the promises that the change takes away.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        let risks = self.risks.iter().map(String::as_str);
        self.warning().into_iter().chain(risks)
    }

    /// For people.
    pub fn lines(&self) -> Vec<String> {
        let keys = self.plan.keys.iter().map(key_line);
        let warning = self.warnings().map(|it| format!("warning: {it}"));
        let effects = self.effects().into_iter().chain(self.gaps()).chain(warning);
        let lines = keys.chain(effects.map(|line| format!("  {line}")));
        lines.map(|line| plain(&line).into_owned()).collect()
    }

    const fn is_complete(&self) -> bool {
        !self.is_unknown
            && self.silent.is_empty()
            && self.plan.effect.examined_partitions == self.plan.partitions
    }

    fn effects(&self) -> Vec<String> {
        let effect = &self.plan.effect;
        let of_all = |some| format!("{some} of {}", count(self.plan.partitions, "partition"));
        let mut lines = Vec::new();
        if effect.deleted_bytes > 0 {
            let newest = effect.newest_deleted_ms.map(calendar::format);
            lines.push(format!(
                "deletes {} ({}) in {} within {}{}",
                size(effect.deleted_bytes),
                count(effect.deleted_records, "record"),
                of_all(effect.deleting_partitions),
                // The first check closes the newest segment, and the second deletes it.
                words::time(self.plan.check_interval_ms.unsigned_abs().saturating_mul(2)),
                newest.map_or_else(String::new, |time| format!("; the newest is of {time}")),
            ));
        }
        if effect.expired_bytes > 0 {
            lines.push(format!(
                "{} of that would go without the change too",
                size(effect.expired_bytes)
            ));
        }
        if effect.compacted_partitions > 0 {
            lines.push(format!(
                "compacts {} in {}",
                size(effect.compacted_bytes),
                of_all(effect.compacted_partitions),
            ));
        }
        lines.extend(self.losses.lines());
        if effect.refusing_partitions > 0 {
            lines.push(format!(
                "{} would refuse acks=all now: too few replicas are in sync",
                of_all(effect.refusing_partitions)
            ));
        }
        if lines.is_empty() && effect.examined_partitions > 0 {
            lines.push(format!(
                "deletes no record sooner, and refuses no producer, in {}",
                of_all(effect.examined_partitions)
            ));
        }
        lines
    }

    /// What the figures leave out.
    fn gaps(&self) -> Vec<String> {
        if self.is_unknown {
            return vec![
                "the change is valid; these brokers do not say what it does to stored records"
                    .to_owned(),
            ];
        }
        let silent = self.silent.iter().map(
            |Silent {
                 broker,
                 partitions,
                 reason,
             }| {
                format!(
                    "not counted: {} of broker {broker}, which did not answer: {reason}",
                    count(*partitions, "partition")
                )
            },
        );
        let named = self.silent.iter().map(|it| it.partitions);
        let told = named.fold(self.plan.effect.examined_partitions, u64::saturating_add);
        let rest = self
            .plan
            .partitions
            .checked_sub(told)
            .filter(|rest| *rest > 0);
        let rest = rest.map(|rest| {
            format!(
                "not counted: {} without a leader, or with another one",
                count(rest, "partition")
            )
        });
        silent.chain(rest).collect()
    }

    /// For programs.
    pub fn to_json(&self) -> Value {
        let silent = self.silent.iter().map(
            |it| json!({"broker": it.broker, "partitions": it.partitions, "reason": it.reason}),
        );
        let effect: Option<DataEffect> = (!self.is_unknown).then_some(self.plan.effect);
        json!({
            "keys": self.plan.keys,
            "partitions": self.plan.partitions,
            "effect": effect,
            "complete": self.is_complete(),
            "loses_records": !self.losses.is_empty(),
            "expiring_records": self.losses.expiring_records,
            "expiring_by_ms": self.losses.expiring_by_ms,
            "unread": self.losses.unread,
            "warnings": Vec::from_iter(self.warnings()),
            "lines": self.lines(),
            "not_answered": silent.collect::<Vec<_>>(),
        })
    }
}

fn dry_run_of(
    Alteration {
        resource, values, ..
    }: &Alteration,
) -> Asked {
    let keys = Vec::from_iter(values.iter().map(|(key, _)| key.clone()));
    let call = calls::describe_configs(std::slice::from_ref(resource), &keys);
    Asked {
        resource: call.request().resources.first().cloned(),
        question: Question::DryRun(values.iter().cloned().into_btree()),
    }
}

/// A change is harmless only if it is so in the view of each leader.
fn find_losses(
    client: &mut Client,
    alterations: &[&Alteration],
    forecasts: &mut [Forecast],
) -> ClientResult<()> {
    let mut open = Vec::from_iter(alterations.iter().copied().zip(forecasts));
    for round in 0_usize.. {
        open.retain(|(_, it)| it.losses.is_empty() && round <= it.views.len());
        if open.is_empty() {
            break;
        }
        let plans = Vec::from_iter(open.iter().map(|(_, it)| {
            let view = round.checked_sub(1).and_then(|at| it.views.get(at));
            DryRun {
                keys: view.unwrap_or(&it.plan.keys).clone(),
                ..it.plan.clone()
            }
        }));
        let changes = Vec::from_iter(open.iter().map(|it| it.0).zip(&plans));
        for ((_, forecast), losses) in open.iter_mut().zip(guard::of_settings(client, &changes)?) {
            forecast.losses = losses;
        }
    }
    Ok(())
}

/// Of a broker that makes no dry runs. It does not tell the default to which a key returns.
fn keys_only(alteration: &Alteration, described: Option<&DescribeConfigsResult>) -> DryRun {
    let described: Vec<_> = described.iter().flat_map(|it| &it.configs).collect();
    let keys = alteration.values.iter().map(|(key, new)| {
        let config = described.iter().find(|it| it.name.as_str() == key);
        KeyChange {
            key: key.clone(),
            old: config
                .and_then(|it| it.value.as_ref())
                .map(ToString::to_string),
            new: new
                .clone()
                .filter(|_| config.is_none_or(|it| !it.is_sensitive)),
            counts: None,
        }
    });
    DryRun {
        keys: keys.collect(),
        ..DryRun::default()
    }
}

fn key_line(
    KeyChange {
        key,
        old,
        new,
        counts,
    }: &KeyChange,
) -> String {
    let [from, to] = [old, new].map(|value| value.as_deref().unwrap_or("-"));
    let said = words::value(key, from).zip(words::value(key, to));
    let said = said.map_or_else(String::new, |(from, to)| format!(" ({from} -> {to})"));
    let counts = counts
        .as_ref()
        .map_or_else(String::new, |when| format!(", takes effect {when}"));
    format!("{key}  {from} -> {to}{said}{counts}")
}
