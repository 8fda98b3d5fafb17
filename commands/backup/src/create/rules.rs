//! What a snapshot has beside its cut: settings, ACLs, quotas and teams. None depends on another, so they are read side by side.

use chronik_cli::CommandError;
use chronik_cli::report::count;
use chronik_cli::transfer::cluster::{Cluster, Owner};
use chronik_cli::transfer::state::{Acl, Settings};
use chronik_cli::transfer::work::both;

use super::groups;
use super::omissions::{Omissions, is_denial};
use crate::args::CreateArgs;
use crate::snapshot::Snapshot;

/// A snapshot that has nothing else yet. `others` makes a client for each thread.
pub(super) fn read(
    args: &CreateArgs,
    others: &(impl Fn() -> Cluster + Sync),
) -> Result<Snapshot, CommandError> {
    let mut snapshot = Snapshot::default();
    let mut omitted = [(); 3].map(|()| Omissions::new(args));
    let [of_acls, of_quotas, of_settings] = &mut omitted;
    let acls = || read_acls(args, &mut others(), of_acls);
    let quotas = || {
        let cluster = &mut others();
        read_quotas(&mut snapshot, cluster, of_quotas)?;
        check_hidden_ids(cluster, of_quotas)
    };
    let settings = || -> Result<_, CommandError> {
        let cluster = &mut others();
        let defaults = read_defaults(cluster, of_settings)?;
        Ok((defaults, groups::read_settings(cluster, of_settings)?))
    };
    let (rules, settings) = both(|| both(acls, quotas), settings)?;
    let (acls, quotas) = rules?;
    snapshot.acls = acls?;
    quotas?;
    (snapshot.cluster_settings, snapshot.group_settings) = settings?;
    snapshot.rules_missing = omitted.map(|it| it.lines).concat();
    Ok(snapshot)
}

/// What is set for all brokers.
fn read_defaults(
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<Settings, CommandError> {
    match cluster.settings(Owner::AllBrokers) {
        Err(error) if is_denial(&error) => {
            let line = "the snapshot has no defaults of the brokers: its user lacked DescribeConfigs on the cluster";
            omissions.denied(line.to_owned()).map(|()| Settings::new())
        }
        settings => Ok(settings?.0),
    }
}

/// Also finds out whether ACLs hide topics or groups. Brokers just leave those out of their lists.
fn read_acls(
    args: &CreateArgs,
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<Vec<Acl>, CommandError> {
    match cluster.acls()? {
        Ok(acls) => check_hidden_topics(args, cluster, omissions).map(|()| acls),
        Err(why) => {
            let line = format!("the snapshot has no ACLs, and may lack topics and groups: {why}");
            omissions.denied(line).map(|()| Vec::new())
        }
    }
}

/// Adds quotas and teams, which need the same permission.
fn read_quotas(
    snapshot: &mut Snapshot,
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<(), CommandError> {
    match cluster.quotas()? {
        Ok(quotas) => snapshot.quotas = quotas,
        Err(why) => return omissions.denied(format!("the snapshot has no quotas or teams: {why}")),
    }
    let teams = cluster.teams()?;
    let teams = teams
        .iter()
        .map(|it| (it.name.clone(), it.settings.clone()));
    snapshot.teams.extend(teams);
    Ok(())
}

fn check_hidden_ids(
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<(), CommandError> {
    let line = "the snapshot may lack transactional ids: its user lacked Describe on all of them";
    match cluster.hides_transactional_ids()? {
        true => omissions.denied(line.to_owned()),
        false => Ok(()),
    }
}

fn check_hidden_topics(
    args: &CreateArgs,
    cluster: &mut Cluster,
    omissions: &mut Omissions<'_>,
) -> Result<(), CommandError> {
    let mut hidden = match cluster.hidden_topics() {
        Ok(hidden) => hidden,
        Err(error) => return omissions.failed("the snapshot may lack topics", &error),
    };
    hidden.retain(|it| args.topics.has(it.as_str()));
    hidden.first().map_or(Ok(()), |first| {
        omissions.denied(format!(
            "the snapshot lacks {}, such as {first}: its user lacked Describe on them",
            count(hidden.len(), "topic")
        ))
    })
}
