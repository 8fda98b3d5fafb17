//! The rights that a move needs, and whether clients get in afterwards.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_security::authorizer::AUTHORIZER_CLASSES;
use chronik_security::sasl::Mechanism;

use super::settings::is_alone;
use super::{Broker, Findings, Seen, Source, Survey, Target, Trial, Unseen};

/// How keys end that name Java code which decides who may do what.
const PLUG_IN_KEYS: [&str; 7] = [
    "alter.config.policy.class.name",
    "authorizer.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "principal.builder.class",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.server.callback.handler.class",
];

pub(super) fn rights(survey: &Survey, found: &mut Findings) -> String {
    rights_at_source(&survey.source, found);
    rights_here(&survey.target, found);
    "the source's user may read what moves, and this cluster's may create the topics".to_owned()
}

fn rights_at_source(source: &Source, found: &mut Findings) {
    let mut there = |is_lacking: bool, operation: &str, (kind, name): (&str, &str)| {
        if is_lacking {
            let message = format!("the source's user lacks {operation} on {kind}s");
            let advice = format!(
                "Grant it there: chronik acl create --allow User:NAME --operation {operation} --{kind} '*'"
            );
            found.problem(&message, &advice).about(name);
        }
    };
    for name in &source.hidden_topics {
        there(true, "Describe", ("topic", name));
    }
    for topic in &source.topics {
        let name = ("topic", topic.name.as_str());
        there(
            topic.partitions.iter().any(|it| is_denied(&it.sample)),
            "Read",
            name,
        );
        there(is_denied(&topic.settings), "DescribeConfigs", name);
    }
    there(
        source.hides_transactional_ids,
        "Describe",
        ("transactional-id", "*"),
    );
    there(is_denied(&source.groups), "Describe", ("group", "*"));
    for group in source.groups.iter().flatten() {
        let name = ("group", group.name.as_str());
        there(is_denied(&group.has_offsets), "Describe", name);
        there(is_denied(&group.settings), "DescribeConfigs", name);
    }
    let mut groups = source.groups.iter().flatten();
    let on_cluster = [
        (
            is_denied(&source.sizes) || is_denied(&source.users),
            "Describe",
        ),
        (
            is_denied(&source.defaults) || is_denied(&source.broker),
            "DescribeConfigs",
        ),
        (groups.any(|it| is_denied(&it.state)), "ClusterAction"),
    ];
    for (_, operation) in on_cluster.into_iter().filter(|it| it.0) {
        let advice = format!(
            "Grant it there: chronik acl create --allow User:NAME --operation {operation} --cluster"
        );
        found.problem(
            &format!("the source's user lacks {operation} on the cluster"),
            &advice,
        );
    }
}

fn rights_here(target: &Target, found: &mut Findings) {
    let here = [
        (
            target.trials.values().any(|it| *it == Trial::Denied),
            "Alter on the cluster, or Create or Describe on topics",
        ),
        (
            is_denied(&target.users) || is_denied(&target.free_bytes),
            "Describe on the cluster",
        ),
        (is_denied(&target.groups), "Describe on all groups"),
        (is_denied(&target.broker), "DescribeConfigs on the cluster"),
    ];
    for (_, right) in here.into_iter().filter(|it| it.0) {
        let advice = "Give --command-config the credentials of a super user. The source's ACLs could lock any other out.";
        found
            .problem("this cluster's user lacks permissions", advice)
            .about(right);
    }
}

pub(super) fn logins(survey: &Survey, found: &mut Findings) -> String {
    if survey.source.tokens > 0 {
        found.warning(
            &format!(
                "delegation tokens do not move, and the source has {}",
                survey.source.tokens
            ),
            "Let their owners create new ones in this cluster.",
        );
    }
    let here = found
        .seen(&survey.target.broker, "the listeners of this cluster")
        .map(ways_in);
    let Some(there) = found.seen(
        &survey.source.broker,
        "the authentication settings of the source",
    ) else {
        return String::new();
    };
    for way in ways_in(there) {
        let (protocol, mechanism) = &way;
        match mechanism.as_deref() {
            Some(name) if Mechanism::from_name(name).is_none() => found.problem(
                "the source offers authentication mechanisms that Chronik does not have",
                "Change the clients that use them to SCRAM, PLAIN, OAUTHBEARER or certificates.",
            ).about(name),
            _ if here.as_ref().is_some_and(|it| !it.contains(&way)) => found.warning(
                "clients can reach the source in ways that this cluster does not offer",
                "Add such a listener or mechanism here, or change the settings of those clients.",
            ).about(mechanism.as_ref().map_or_else(|| protocol.clone(), |it| format!("{protocol} with {it}"))),
            Some(_) | None => {}
        }
        if mechanism.as_deref() == Some(Mechanism::Plain.name()) {
            found.warning(
                "the users of PLAIN are not checked, because brokers keep them secret",
                "Copy them from the source's JAAS configuration to this cluster's.",
            );
        }
    }
    for (key, class) in &there.values {
        let is_kafkas =
            class.starts_with("org.apache.kafka.") || AUTHORIZER_CLASSES.contains(&class.as_str());
        if PLUG_IN_KEYS.iter().any(|it| key.ends_with(it)) && !class.is_empty() && !is_kafkas {
            found
                .problem(
                    "the source has plug-ins in Java, whose rules do not hold in Chronik",
                    "Express their rules with ACLs, quotas and the built-in authentication.",
                )
                .about(format!("{key}={class}"));
        }
    }
    "this cluster offers each protocol and mechanism of the source".to_owned()
}

pub(super) fn users(survey: &Survey, found: &mut Findings) -> String {
    let there = found.seen(&survey.source.users, "the users of the source");
    let here = found.seen(&survey.target.users, "the users of this cluster");
    let (Some(there), Some(here)) = (there, here) else {
        return String::new();
    };
    let names_here: BTreeSet<_> = here.iter().map(|it| &it.0).into_btree();
    for (name, mechanism) in there.difference(here) {
        if names_here.contains(name) {
            found.problem(
                "users of this cluster lack a mechanism that they have at the source",
                "Run `chronik user set-password USER --mechanism SCRAM-SHA-256 --mechanism SCRAM-SHA-512`, or `chronik user import FILE --overwrite`.",
            ).about(format!("{name} ({mechanism})"));
        } else {
            found.problem(
                "users of SCRAM are missing in this cluster",
                "Run `chronik user import` on the source's directory __cluster_metadata-0, or use `chronik user create`.",
            ).about(name);
        }
    }
    let names: BTreeSet<_> = there.iter().map(|it| &it.0).into_btree();
    format!(
        "no user of SCRAM is missing; users of the source: {}",
        names.len()
    )
}

pub(super) fn rules(survey: &Survey, found: &mut Findings) -> String {
    let Some(rules) = found.needed(&survey.source.rules, "the ACLs and quotas of the source")
    else {
        return String::new();
    };
    let here = (rules.acls > 0)
        .then(|| found.seen(&survey.target.broker, "the authorizer of this cluster"));
    if here
        .flatten()
        .is_some_and(|it| it.get("authorizer.class.name").is_empty())
    {
        found.problem(
            "the source has ACLs and this cluster has no authorizer, so everybody could do everything",
            &format!("Start the nodes with authorizer.class.name={}.", AUTHORIZER_CLASSES[0]),
        );
    }
    let has_any = rules.acls + rules.quotas > 0;
    if has_any && !survey.is_by_backup && !survey.is_whole {
        found.warning(
            "a mirror with --topic copies only the ACLs of its topics, and no quotas",
            "Create it with --rules all, or create those that you need.",
        );
    } else if has_any && survey.is_by_backup && !is_alone(survey) {
        found.warning(
            "a restore leaves ACLs and quotas out, because they may concern other topics than those that move",
            "Restore with --rules all, or create those that you need.",
        );
    }
    format!(
        "{} brings them; ACLs: {}, quotas: {}",
        survey.words("a mirror", "a restore"),
        rules.acls,
        rules.quotas
    )
}

const fn is_denied<T>(seen: &Seen<T>) -> bool {
    matches!(seen, Err(Unseen::Denied))
}

/// The security protocol of each listener for clients, once with each of its mechanisms.
fn ways_in(broker: &Broker) -> BTreeSet<(String, Option<String>)> {
    let names = broker
        .list("listeners")
        .filter_map(|it| Some(it.split_once("://")?.0));
    let is_controllers = |name: &str| {
        broker
            .list("controller.listener.names")
            .any(|it| it.eq_ignore_ascii_case(name))
    };
    let mut ways = BTreeSet::new();
    for name in names.filter(|it| !is_controllers(it)) {
        let mut pairs = broker
            .list("listener.security.protocol.map")
            .filter_map(|it| it.split_once(':'));
        let protocol = pairs.find(|it| it.0.trim().eq_ignore_ascii_case(name));
        let protocol = protocol.map_or(name, |it| it.1.trim()).to_ascii_uppercase();
        if !protocol.starts_with("SASL") {
            ways.insert((protocol, None));
            continue;
        }
        let own = format!(
            "listener.name.{}.sasl.enabled.mechanisms",
            name.to_ascii_lowercase()
        );
        let key = if broker.values.contains_key(&own) {
            &own
        } else {
            "sasl.enabled.mechanisms"
        };
        ways.extend(
            broker
                .list(key)
                .map(|it| (protocol.clone(), Some(it.to_ascii_uppercase()))),
        );
    }
    ways
}
