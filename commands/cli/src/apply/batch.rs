//! Changes of one kind, which share their requests: how they are validated, examined and made.

use std::collections::BTreeMap;

use chronik_admin::acls::{self, Acl};
use chronik_admin::configs::{Alteration, ConfigResource, Forecast, refused_principals};
use chronik_admin::guard::Losses;
use chronik_admin::quotas::{self, Entity};
use chronik_admin::topics::{self, NewTopic};
use chronik_admin::users::{self, Credential};
use chronik_admin::words::Word;
use chronik_admin::{AT_ONCE, Results};
use chronik_client::calls::QuotaEdits;
use chronik_client::{Client, ClientResult};
use chronik_model::{IntoBTree, TopicName};

use super::change::{Change, Passwords, alteration, of_group, of_team};
use super::current::Current;
use super::effects::Effect;
use super::mistakes::Mistakes;
use super::teams;
use super::wanted::Wanted;

/// Partitions that the topics of one request get, so that brokers answer in time. A topic with more goes alone.
const PARTITIONS_AT_ONCE: u32 = 5_000;

/// The changes have one [`Change::stage`], so only one list has entries. An empty list costs no request.
#[derive(Debug, Default)]
pub(super) struct Batch<'a> {
    changes: Vec<&'a Change>,
    new_topics: Vec<(&'a TopicName, &'a NewTopic)>,
    totals: Vec<(TopicName, i32)>,
    alterations: Vec<Alteration>,
    old_topics: Vec<TopicName>,
    passwords: Vec<(&'a str, &'a BTreeMap<Word, u32>)>,
    old_credentials: Vec<&'a Credential>,
    quotas: Vec<(&'a Entity, &'a QuotaEdits)>,
    new_acls: Vec<&'a [Acl]>,
    old_acls: Vec<&'a [Acl]>,
}

/// The places of the changes of each batch, in the order in which the batches are made.
pub(super) fn batches(changes: &[Change]) -> Vec<Vec<usize>> {
    let mut stages: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (place, change) in changes.iter().enumerate() {
        stages
            .entry(change.stage())
            .or_default()
            .push((place, change.partitions()));
    }
    let mut batches = Vec::new();
    for stage in stages.into_values() {
        let (mut batch, mut partitions) = (Vec::new(), 0_u32);
        for (place, more) in stage {
            partitions = partitions.saturating_add(more);
            if batch.len() == AT_ONCE || (partitions > PARTITIONS_AT_ONCE && !batch.is_empty()) {
                batches.push(std::mem::take(&mut batch));
                partitions = more;
            }
            batch.push(place);
        }
        batches.push(batch);
    }
    batches
}

impl<'a> Batch<'a> {
    pub(super) fn of(changes: impl IntoIterator<Item = &'a Change>) -> Self {
        let mut batch = Self::default();
        for change in changes {
            let is_alike = batch
                .changes
                .iter()
                .take(1)
                .all(|it| it.stage() == change.stage());
            assert!(is_alike, "a batch has one stage");
            batch.changes.push(change);
            match change {
                Change::CreateTopic(name, new) => batch.new_topics.push((name, new)),
                Change::AddPartitions(name, total) => batch.totals.push((name.clone(), *total)),
                Change::Configure(name, edits) => batch.alterations.push(alteration(name, edits)),
                Change::ConfigureGroup(name, edits) => {
                    batch.alterations.push(of_group(name, edits))
                }
                Change::ConfigureTeam(name, edits) | Change::FinishTeam(name, edits) => {
                    batch.alterations.push(of_team(name, edits))
                }
                Change::DeleteTopic(name) => batch.old_topics.push(name.clone()),
                Change::SetPassword(user, mechanisms) => batch.passwords.push((user, mechanisms)),
                Change::DeleteCredential(old) => batch.old_credentials.push(old),
                Change::Limit(entity, edits) => batch.quotas.push((entity, edits)),
                Change::CreateAcls(new) => batch.new_acls.push(new),
                Change::DeleteAcls(old) => batch.old_acls.push(old),
            }
        }
        batch
    }

    /// Asks the cluster whether it would take the changes, and adds what it refuses to `mistakes`.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub(super) fn validate(
        &self,
        client: &mut Client,
        wanted: &Wanted,
        current: &Current,
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        self.validate_principals(client, wanted, mistakes)?;
        let mut open = Vec::from_iter(self.changes.iter().copied().cloned());
        // A broker names one mistake of a topic, so it is asked again without that.
        while !open.is_empty() {
            let results = Batch::of(&open).send(client, true)?;
            for (change, result) in std::mem::take(&mut open).into_iter().zip(results) {
                if let Err(error) = result
                    && !(change.topic())
                        .is_some_and(|it| teams::has_judged(wanted, current, it, &error))
                {
                    open.extend(change.explain(client, error, wanted, mistakes)?);
                }
            }
        }
        Ok(())
    }

    fn validate_principals(
        &self,
        client: &mut Client,
        wanted: &Wanted,
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        let new = self.new_acls.iter().copied().flatten();
        let acls: BTreeMap<_, _> = new.map(|it| (it.principal.clone(), it)).into_btree();
        if acls.is_empty() {
            return Ok(());
        }
        for (principal, why) in refused_principals(client, acls.keys().cloned().collect())? {
            let mut teams = wanted.teams.values();
            let team = teams.find(|it| it.team.users().any(|user| user == principal));
            let listed = acls.get(&principal).and_then(|it| wanted.acls.get(*it));
            if let Some(at) = listed.or_else(|| team.map(|it| &it.at)) {
                mistakes.add(&at.error(format_args!("{principal}: {why}")));
            }
        }
        Ok(())
    }

    /// What the changes destroy, for people. Nothing if they are harmless.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub(super) fn losses(&self, client: &mut Client) -> ClientResult<Vec<String>> {
        let mut all = Alteration::losses_of_each(client, &self.alterations)?;
        all.extend(Losses::of_growth(client, &self.totals)?);
        let deleted = |name| Losses::because(format!("topic {name} is deleted"));
        all.extend(self.old_topics.iter().map(deleted));
        let harmful = all.iter().filter(|it| !it.is_empty());
        Ok(harmful.flat_map(Losses::lines).collect())
    }

    /// What the changes do to records. A plan is worth showing also if this can not be learned.
    pub(super) fn effects(&self, client: &mut Client) -> Vec<Effect> {
        let (mut names, mut alterations) = (Vec::new(), Vec::new());
        for alteration in &self.alterations {
            if let ConfigResource::Topic(name) = &alteration.resource {
                names.push(name.clone());
                alterations.push(alteration);
            }
        }
        let forecasts = Forecast::of_each(client, &alterations);
        let lines = forecasts.map(|all| all.iter().map(Forecast::lines).collect());
        let mut effects = Effect::of_each(&names, lines);
        effects.extend(Effect::of_deletions(client, &self.old_topics));
        effects
    }

    /// Makes the changes.
    pub(super) fn make(&self, client: &mut Client, passwords: &Passwords) -> Results {
        let mut results = self.send(client, false)?;
        let deleted = topics::delete(client, &self.old_topics)?;
        results.extend(deleted.into_iter().map(|it| it.1));
        let users = self.passwords.iter();
        let users = Vec::from_iter(users.map(|&(user, it)| (user, it, passwords[user].as_str())));
        results.extend(users::store_passwords(client, &users)?);
        results.extend(users::remove(client, &self.old_credentials)?);
        results.extend(self.new_acls.iter().map(|it| acls::add(client, it)));
        results.extend(self.old_acls.iter().map(|it| acls::delete(client, it)));
        assert_eq!(
            results.len(),
            self.changes.len(),
            "each change has a result"
        );
        Ok(results)
    }

    /// The changes that a broker can validate. Kafka can not do that with users, ACLs and deletions, so those get no result.
    fn send(&self, client: &mut Client, validate_only: bool) -> Results {
        let created = topics::create_each(client, &self.new_topics, validate_only)?.into_iter();
        let mut results = Vec::from_iter(created.map(|it| it.map_err(|it| it.advising(""))));
        results.extend(topics::grow_each(client, &self.totals, validate_only)?);
        results.extend(Alteration::send_each(
            client,
            &self.alterations,
            validate_only,
        )?);
        results.extend(quotas::alter(client, &self.quotas, validate_only)?);
        Ok(results)
    }
}
