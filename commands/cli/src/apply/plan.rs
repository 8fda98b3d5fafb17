//! Decides what to change, without IO.

use std::collections::{BTreeMap, BTreeSet};

use chronik_admin::acls::Acl;
use chronik_admin::quotas::Entity;
use chronik_admin::teams::acls;
use chronik_admin::topics::NewTopic;
use chronik_admin::users::{Credential, DEFAULT_ITERATIONS, MECHANISMS};
use chronik_client::calls::ConfigEdits;
use chronik_client::{ClientError, ClientResult, KeyValue, plain};
use chronik_model::config::Teams;
use chronik_model::{ErrorCode, IntoBTree, TopicName};

use super::change::Change;
use super::current::{Current, CurrentTopic};
use super::mistakes::Mistakes;
use super::settings::is_same;
use super::wanted::{PasswordSource, Wanted, WantedSettings, WantedTopic};
use super::{ApplyArgs, Kind, teams};
use crate::report::count;

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order in which they are shown. See [`Change::stage`] for that in which they are made.
    pub(super) changes: Vec<Change>,
    /// What `--prune` would add.
    pub(super) kept: Vec<Change>,
    /// The existing users whose passwords are replaced.
    replaced_passwords: Vec<String>,
    pub(super) notes: Vec<String>,
}

struct Planner<'a> {
    wanted: &'a Wanted,
    current: &'a Current,
    args: &'a ApplyArgs,
    mistakes: &'a mut Mistakes,
    plan: Plan,
}

/// The changes that make the cluster equal to the files, as far as the flags allow. What no change can reach, such as fewer
/// partitions, is added to `mistakes`.
///
/// # Errors
/// [`ClientError::Usage`] for a kind that is to be deleted, and that the files do not mention.
pub(super) fn plan(
    wanted: &Wanted,
    current: &Current,
    args: &ApplyArgs,
    mistakes: &mut Mistakes,
) -> ClientResult<Plan> {
    if let Some(kind) = args
        .delete_unlisted
        .iter()
        .find(|it| !wanted.kinds.contains(it))
        .map(|it| it.name())
    {
        return Err(ClientError::Usage(format!(
            "the files say nothing about {kind}. To delete them all, write `{kind}: []`"
        )));
    }
    let plan = Plan {
        notes: wanted.notes.clone(),
        ..Plan::default()
    };
    let mut planner = Planner {
        wanted,
        current,
        args,
        mistakes,
        plan,
    };
    let deletes_teams = args.delete_unlisted.contains(&Kind::Teams);
    let new_teams = teams::plan(
        wanted,
        current,
        deletes_teams,
        &mut planner.plan.changes,
        planner.mistakes,
    );
    planner.topics();
    teams::check_topics(wanted, current, &planner.plan.changes, planner.mistakes);
    planner.groups();
    planner.users();
    planner.quotas();
    planner.acls(&new_teams);
    Ok(planner.plan)
}

impl Plan {
    /// Says so if it must not be carried out without `--set-passwords`.
    pub(super) fn missing_flag(&self, args: &ApplyArgs) -> Option<String> {
        (!args.set_passwords && !self.replaced_passwords.is_empty()).then(|| {
            format!(
                "changing the mechanisms of {} replaces the password, and needs --set-passwords",
                plain(&self.replaced_passwords.join(", "))
            )
        })
    }
}

impl Planner<'_> {
    fn topics(&mut self) {
        // Brokers validate each request alone, so they may not see two topics that collide.
        let mut metric_names = BTreeMap::new();
        for (name, topic) in &self.wanted.topics {
            if self.current.is_internal(name) {
                self.plan
                    .notes
                    .push(format!("{}: skipped the internal topic {name}", topic.at));
            } else if let Some(old) = self.current.topics.get(name) {
                self.counts(name, topic, old);
                let (keys, change) = (old.settings().map(|it| it.0), |edits| {
                    Change::Configure(name.clone(), edits)
                });
                self.settings(&topic.config, &old.config.own, keys, change);
            } else if let Some(other) = metric_names.insert(name.as_str().replace('.', "_"), name) {
                self.mistakes.add(&topic.at.error(format_args!(
                    "topic {name} collides with {other}, because '.' and '_' count as the same"
                )));
            } else {
                let config = topic.config.iter().map(|(key, it)| KeyValue {
                    key: key.clone(),
                    value: it.0.clone(),
                });
                let new = NewTopic {
                    partitions: topic.partitions.as_ref().map(|it| it.0),
                    replicas: topic.replicas.as_ref().map(|it| it.0),
                    config: config.collect(),
                };
                self.plan
                    .changes
                    .push(Change::CreateTopic(name.clone(), new));
            }
        }
        for name in self.current.topics.keys() {
            let is_listed = self.wanted.topics.contains_key(name)
                || self.is_unmanaged(Kind::Topics, name.as_str());
            if !is_listed && self.args.delete_unlisted.contains(&Kind::Topics) {
                self.plan.changes.push(Change::DeleteTopic(name.clone()));
            }
        }
    }

    fn counts(&mut self, name: &TopicName, topic: &WantedTopic, old: &CurrentTopic) {
        if let Some((replicas, at)) = &topic.replicas
            && usize::try_from(*replicas) != Ok(old.replicas)
        {
            let has = count(old.replicas, "replica");
            self.mistakes.add(&at.error(format_args!("topic {name} has {has}. Change that first with: topic alter {name} --replicas {replicas}")));
        }
        if let Some((total, at)) = &topic.partitions
            && usize::try_from(*total) != Ok(old.partitions)
        {
            if usize::try_from(*total).is_ok_and(|it| it < old.partitions) {
                return self.mistakes.add(&at.error(format_args!(
                    "topic {name} has {} partitions, and their number can not be lowered",
                    old.partitions
                )));
            }
            self.plan
                .changes
                .push(Change::AddPartitions(name.clone(), *total));
        }
    }

    /// All edits of a topic or a group are one change, because brokers check settings against each other. `removable` are
    /// the keys of `own` that `--prune` may remove.
    fn settings<'k>(
        &mut self,
        wanted: &WantedSettings,
        own: &BTreeMap<String, String>,
        removable: impl Iterator<Item = &'k String>,
        change: impl Fn(ConfigEdits) -> Change,
    ) {
        let differing = wanted.iter().filter(|(key, new)| match own.get(*key) {
            // Capitals count in the name of a topic.
            Some(old) if key.ends_with(".topic.name") => *old != new.0,
            old => old.is_none_or(|it| !is_same(it, &new.0)),
        });
        let mut edits =
            Vec::from_iter(differing.map(|(key, new)| (key.clone(), Some(new.0.clone()))));
        let others = removable.filter(|it| !wanted.contains_key(*it));
        let others = Vec::from_iter(others.map(|it| (it.clone(), None)));
        if self.args.prune {
            edits.extend(others);
        } else if !others.is_empty() {
            self.plan.kept.push(change(others));
        }
        if !edits.is_empty() {
            self.plan.changes.push(change(edits));
        }
    }

    fn groups(&mut self) {
        let none = BTreeMap::new();
        for (name, group) in &self.wanted.groups {
            let own = self.current.groups.get(name).unwrap_or(&none);
            let change = |edits| Change::ConfigureGroup(name.clone(), edits);
            self.settings(&group.config, own, own.keys(), change);
        }
        for (name, own) in &self.current.groups {
            if !self.wanted.groups.contains_key(name) {
                let edits = Vec::from_iter(own.keys().map(|it| (it.clone(), None)));
                self.remove(
                    Kind::Groups,
                    false,
                    Change::ConfigureGroup(name.clone(), edits),
                );
            }
        }
    }

    fn users(&mut self) {
        let (none, mut has_unused_password) = (BTreeMap::new(), false);
        for (name, user) in &self.wanted.users {
            let old = self.current.users.get(name).unwrap_or(&none);
            let usual = MECHANISMS
                .names
                .iter()
                .filter(|it| old.is_empty() || old.contains_key(*it));
            let listed = user
                .mechanisms
                .clone()
                .unwrap_or_else(|| usual.map(|it| (*it, None)).into_btree());
            // A mechanism that stays gets the password too, or the old one would still work.
            let mut new = old.clone();
            for (mechanism, iterations) in &listed {
                new.insert(
                    mechanism,
                    iterations
                        .or_else(|| old.get(mechanism).copied())
                        .unwrap_or(DEFAULT_ITERATIONS),
                );
            }
            let has_password = !listed.is_empty()
                && (self.args.passwords.is_some()
                    || matches!(
                        user.password,
                        PasswordSource::Variable(_) | PasswordSource::File(_)
                    ));
            if new != *old || (self.args.set_passwords && !listed.is_empty()) {
                self.plan
                    .replaced_passwords
                    .extend((!old.is_empty()).then(|| name.clone()));
                self.plan
                    .changes
                    .push(Change::SetPassword(name.clone(), new));
            } else if has_password {
                has_unused_password = true;
            }
        }
        if has_unused_password {
            self.plan
                .notes
                .push("existing users keep their passwords without --set-passwords".to_owned());
        }
        for (name, old) in &self.current.users {
            let user = self.wanted.users.get(name);
            let stays = self.current.own_user.as_ref() == Some(name)
                || self.is_unmanaged(Kind::Users, name);
            for (&mechanism, &iterations) in old {
                let is_listed = user.is_some_and(|it| {
                    it.mechanisms
                        .as_ref()
                        .is_none_or(|it| it.contains_key(mechanism))
                });
                if !is_listed && !stays {
                    let credential = Credential {
                        user: name.clone(),
                        mechanism,
                        iterations,
                    };
                    self.remove(
                        Kind::Users,
                        user.is_some(),
                        Change::DeleteCredential(credential),
                    );
                }
            }
        }
    }

    fn quotas(&mut self) {
        // An address has several spellings, and a change has to use the cluster's.
        let known: BTreeMap<_, _> = self
            .current
            .quotas
            .iter()
            .map(|it| (it.0.canonical(), it))
            .into_btree();
        for (entity, quota) in &self.wanted.quotas {
            let old = known.get(entity);
            let differing = quota
                .values
                .iter()
                .filter(|(key, new)| old.and_then(|it| it.1.get(*key)) != Some(new));
            let edits = Vec::from_iter(differing.map(|(key, new)| (key.clone(), Some(*new))));
            if !edits.is_empty() {
                self.plan
                    .changes
                    .push(Change::Limit(old.map_or(entity, |it| it.0).clone(), edits));
            }
        }
        for (canonical, (entity, old)) in known {
            let (quota, user) = (self.wanted.quotas.get(&canonical), only_user(entity));
            let others = old
                .keys()
                .filter(|key| quota.is_none_or(|it| !it.values.contains_key(*key)));
            let others = Vec::from_iter(others.map(|it| (it.clone(), None)));
            if !others.is_empty() && !user.is_some_and(|it| self.is_unmanaged(Kind::Users, it)) {
                let is_named =
                    quota.is_some() || user.is_some_and(|it| self.wanted.users.contains_key(it));
                self.remove(
                    Kind::Quotas,
                    is_named,
                    Change::Limit(entity.clone(), others),
                );
            }
        }
    }

    /// `teams` are those after the plan.
    fn acls(&mut self, teams: &Teams) {
        let (wanted, mut new, mut warnings) = (self.wanted, Vec::new(), BTreeSet::new());
        for (acl, at) in &wanted.acls {
            warnings.extend(acl.warning().map(|it| format!("{at}: {it}")));
            if !self.current.acls.contains(acl) {
                let checked = acl.check().map_err(|why| at.error(why));
                new.extend(self.mistakes.note(checked).map(|()| acl.clone()));
            }
        }
        self.plan.notes.extend(warnings);
        if let Some(acl) = new.first().filter(|_| self.current.lacks_authorizer) {
            let code = ErrorCode::SecurityDisabled.code();
            let refusal = ClientError::refused("create ACLs", code, None);
            self.mistakes.add(&wanted.acls[acl].error(refusal));
        }
        self.acls_of_teams(teams, &mut new);
        let all_teams = teams.iter().chain(self.current.teams.iter());
        let of_teams: BTreeSet<_> = all_teams.flat_map(acls).into_btree();
        let principals: BTreeSet<_> = wanted.acls.keys().map(|it| &it.principal).into_btree();
        let deletes_all = self.args.delete_unlisted.contains(&Kind::Acls);
        let others = self.current.acls.iter().filter(|acl| {
            let user = acl.principal.strip_prefix("User:").unwrap_or_default();
            let is_named = principals.contains(&acl.principal) || wanted.users.contains_key(user);
            wanted.kinds.contains(&Kind::Acls)
                && !wanted.acls.contains_key(acl)
                && !of_teams.contains(acl)
                && (is_named || deletes_all)
                && !self.is_unmanaged(Kind::Users, user)
        });
        let mut others = Vec::from_iter(others.cloned());
        let is_deleting = deletes_all || self.args.prune;
        self.keep_own_permissions(&mut others, is_deleting);
        self.check_own_access(&new, if is_deleting { &others } else { &[] });
        // Many ACLs take several requests. Denials come first and go last, so that nobody is allowed too much meanwhile.
        new.sort_by_key(|it| it.permission != "deny");
        self.plan
            .changes
            .extend((!new.is_empty()).then_some(Change::CreateAcls(new)));
        others.sort_by_key(|it| it.permission == "deny");
        if !others.is_empty() {
            self.remove(Kind::Acls, true, Change::DeleteAcls(others));
        }
    }

    /// Adds to `new` what the teams of the files lack. The ACLs of a user who leaves a team go without a flag.
    fn acls_of_teams(&mut self, teams: &Teams, new: &mut Vec<Acl>) {
        let (wanted, current) = (self.wanted, self.current);
        let listed = teams
            .iter()
            .filter(|it| wanted.teams.contains_key(&it.name));
        let is_lacking = |it: &Acl| !current.acls.contains(it) && !wanted.acls.contains_key(it);
        let mut lacking = listed.flat_map(acls).filter(is_lacking).peekable();
        if !current.lacks_authorizer {
            new.extend(lacking);
        } else if lacking.peek().is_some() {
            let note = "teams get no ACLs: this cluster has no authorizer, so everybody may use their topics";
            self.plan.notes.push(note.to_owned());
        }
        let staying: BTreeSet<_> = teams.iter().flat_map(acls).into_btree();
        let is_over = |it: &Acl| {
            current.acls.contains(it) && !staying.contains(it) && !wanted.acls.contains_key(it)
        };
        let over = Vec::from_iter(current.teams.iter().flat_map(acls).filter(is_over));
        (self.plan.changes).extend((!over.is_empty()).then_some(Change::DeleteAcls(over)));
    }

    /// Refuses changes that their author could not undo, and names the denials that it may not have meant for itself.
    fn check_own_access(&mut self, new: &[Acl], deleted: &[Acl]) {
        let caller = &self.current.caller;
        if let Err(error) = caller.check(&self.current.acls, new, deleted) {
            self.mistakes.add(&error);
        }
        let own = new
            .iter()
            .filter(|it| it.permission == "deny" && caller.is_subject_of(it));
        let note = |it| {
            format!(
                "{}: this deny applies to your own user",
                self.wanted.acls[it]
            )
        };
        self.plan
            .notes
            .extend(own.map(note).into_btree::<BTreeSet<_>>());
    }

    fn keep_own_permissions(&mut self, deleted: &mut Vec<Acl>, is_deleting: bool) {
        for principal in self.current.caller.principals() {
            let before = deleted.len();
            deleted.retain(|it| it.principal != *principal || it.permission != "allow");
            if is_deleting && deleted.len() < before {
                let name = plain(principal).replacen("User:", "user ", 1);
                self.plan.notes.push(format!(
                    "your {name} keeps the permissions that the files lack ({}), so that you are not locked out. Remove them with: acl delete",
                    count(before - deleted.len(), "ACL")
                ));
            }
        }
    }

    /// Plans a removal if a flag asks for it. It `is_named` if it concerns somebody whom the files name.
    fn remove(&mut self, kind: Kind, is_named: bool, change: Change) {
        if self.args.delete_unlisted.contains(&kind) || (is_named && self.args.prune) {
            self.plan.changes.push(change);
        } else if is_named {
            self.plan.kept.push(change);
        }
    }

    fn is_unmanaged(&self, kind: Kind, name: &str) -> bool {
        self.wanted.unmanaged.contains(&(kind, name.to_owned()))
    }
}

/// The name of the user, if the entity has no other part.
fn only_user(entity: &Entity) -> Option<&str> {
    entity
        .0
        .get("user")
        .filter(|_| entity.0.len() == 1)?
        .as_deref()
}
