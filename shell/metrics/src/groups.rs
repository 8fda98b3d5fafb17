//! Groups: who is in them, and how far behind they are.
//!
//! The lag of a share group in a partition comes from the node that keeps that state, which need not coordinate the group.

use std::sync::Arc;

use chronik_model::ShareSummary;

use super::text::{Label, Number, Series};

/// A group at the moment of a scrape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSample {
    /// Its id: any text that a client made up.
    pub group: Arc<str>,
    /// As the tools write it. `None` if another node coordinates the group: then only `offsets` count.
    pub state: Option<&'static str>,
    /// "classic", "consumer", "share" or "streams".
    pub group_type: &'static str,
    /// Number of members.
    pub members: u64,
    /// What it has committed or is assigned, by topic and partition; only partitions that exist.
    pub offsets: Vec<GroupOffset>,
}

/// A committed offset and what is ahead of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// Next offset to consume; the start offset of a share group. `None` until the group commits there.
    pub offset: Option<i64>,
    /// `None` if no replica has told it, and in a partition with records before the group commits there.
    pub lag: Option<GroupLag>,
    /// Of a share group. Boxed, because most offsets are of other groups.
    pub share: Option<Box<ShareSummary>>,
}

/// What is ahead of a committed offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupLag {
    /// Records from there to the high watermark, without those that are finished or waiting in a share group.
    pub records: u64,
    /// At least so long ago the first of them was made, or became due; 0 where none is left.
    pub ms: u64,
    /// The same as a time, in ms since 1970.
    pub since_ms: Option<i64>,
}

/// Where lags are looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// In this node's replicas.
    Node,
    /// Also at the leaders of other partitions. That takes up to a second if one of them is silent.
    Cluster,
}

/// Where groups are counted. Asked by the HTTP thread, once per scrape; it may take locks that the
/// event loops hold only briefly, and must not make them wait.
pub trait GroupStats: Send + Sync + 'static {
    /// All groups that this node coordinates or keeps a state of, in no order.
    fn groups(&self, reach: Reach) -> Vec<GroupSample>;
}

/// Groups of one scrape, by id.
#[derive(Debug)]
pub(super) struct Groups(Vec<GroupSample>);

/// All partitions of one topic.
#[derive(Debug, Default)]
struct TopicSum {
    offset: Option<i64>,
    /// Of the partitions whose lag is known. The time is that of the one that is furthest behind.
    lag: GroupLag,
    /// The other partitions.
    unknown: u64,
    /// The counts are sums, and the time of the last loss is the latest.
    share: Option<ShareSummary>,
}

impl Groups {
    pub(super) fn new(mut groups: Vec<GroupSample>) -> Self {
        groups.sort_unstable_by(|one, other| one.group.cmp(&other.group));
        Self(groups)
    }

    pub(super) fn states(&self, out: &mut Series<'_>) {
        for sample in &self.0 {
            if let Some(state) = sample.state {
                let labels = [&*sample.group, sample.group_type, state];
                out.put(&labels.map(Label::from), 1u64);
            }
        }
    }

    pub(super) fn members(&self, out: &mut Series<'_>) {
        for sample in self.0.iter().filter(|it| it.state.is_some()) {
            out.put(&[(&*sample.group).into()], sample.members);
        }
    }

    pub(super) fn topic_lag_records(&self, out: &mut Series<'_>) {
        // The rest would look like a small lag.
        self.put_topics(out, |sum| {
            (sum.unknown == 0).then(|| sum.lag.records.into())
        });
    }

    pub(super) fn topic_lag_seconds(&self, out: &mut Series<'_>) {
        // It is a minimum in any case, but 0 would say that nothing is unread.
        self.put_topics(out, |sum| {
            (sum.unknown == 0 || sum.lag.ms > 0).then(|| seconds(sum.lag.ms).into())
        });
    }

    pub(super) fn topic_lag_unknown(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some(sum.unknown.into()));
    }

    pub(super) fn topic_waiting(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some(sum.share?.waiting.into()));
    }

    pub(super) fn topic_given_up(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some(sum.share?.given_up.into()));
    }

    pub(super) fn topic_expired(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some(sum.share?.expired.into()));
    }

    pub(super) fn topic_last_loss(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some((sum.share?.last_loss_ms? / 1_000).into()));
    }

    pub(super) fn topic_offsets(&self, out: &mut Series<'_>) {
        self.put_topics(out, |sum| Some(sum.offset?.into()));
    }

    pub(super) fn lag_records(&self, out: &mut Series<'_>) {
        self.put_partitions(out, |one| Some(one.lag?.records.into()));
    }

    pub(super) fn lag_seconds(&self, out: &mut Series<'_>) {
        self.put_partitions(out, |one| Some(seconds(one.lag?.ms).into()));
    }

    pub(super) fn offsets(&self, out: &mut Series<'_>) {
        self.put_partitions(out, |one| Some(one.offset?.into()));
    }

    fn put_topics(&self, out: &mut Series<'_>, value: fn(&TopicSum) -> Option<Number>) {
        for sample in &self.0 {
            for offsets in sample.offsets.chunk_by(|one, next| one.topic == next.topic) {
                if let Some((first, value)) = offsets.first().zip(value(&TopicSum::of(offsets))) {
                    out.put(&[(&*sample.group).into(), (&*first.topic).into()], value);
                }
            }
        }
    }

    fn put_partitions(&self, out: &mut Series<'_>, value: fn(&GroupOffset) -> Option<Number>) {
        for sample in &self.0 {
            for one in &sample.offsets {
                let (group, topic) = ((&*sample.group).into(), (&*one.topic).into());
                if let Some(value) = value(one) {
                    out.put(&[group, topic, one.partition.into()], value);
                }
            }
        }
    }
}

impl TopicSum {
    fn of(offsets: &[GroupOffset]) -> Self {
        let mut sum = Self::default();
        for one in offsets {
            if let Some(offset) = one.offset {
                sum.offset = Some(sum.offset.unwrap_or(0).saturating_add(offset));
            }
            let lag = one.lag.unwrap_or_default();
            sum.lag.records = sum.lag.records.saturating_add(lag.records);
            sum.lag.ms = sum.lag.ms.max(lag.ms);
            sum.unknown += u64::from(one.lag.is_none());
            if let Some(share) = &one.share {
                let all = sum.share.get_or_insert_default();
                all.waiting = all.waiting.saturating_add(share.waiting);
                all.given_up = all.given_up.saturating_add(share.given_up);
                all.expired = all.expired.saturating_add(share.expired);
                all.last_loss_ms = all.last_loss_ms.max(share.last_loss_ms);
            }
        }
        sum
    }
}

fn seconds(ms: u64) -> f64 {
    std::time::Duration::from_millis(ms).as_secs_f64()
}
