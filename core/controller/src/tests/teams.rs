//! The partitions of teams, and the bounds of their topics.

use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, Level, Principal};

use super::{Node, config, create, text, through_snapshot, topic};
use crate::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerReply,
    ControllerRequest, CreatePartitions, DeleteTopics, NewPartitions, ResourceChanges, TopicRef,
};

fn set(user: Option<Principal>, all: &[(ConfigResource, &[(&str, &str)])]) -> ControllerRequest {
    let change = |(key, value): &(&str, &str)| ConfigChange {
        key: (*key).into(),
        op: ConfigOp::Set,
        value: Some((*value).into()),
    };
    let resources = all.iter().map(|(resource, values)| ResourceChanges {
        resource: resource.clone(),
        changes: values.iter().map(change).collect(),
    });
    ControllerRequest::AlterConfigs(AlterConfigs {
        origin: ChangeOrigin {
            user: user.map(|it| it.to_string()),
            reverts: None,
        },
        resources: resources.collect(),
        incremental: true,
        validate_only: false,
    })
}

fn team(name: &str, values: &[(&str, &str)]) -> ControllerRequest {
    set(None, &[(ConfigResource::Team(name.into()), values)])
}

#[test]
fn a_team_gets_exactly_the_partitions_that_fit_and_refuses_no_other() {
    for seed in 0..20 {
        let (mut node, mut rng) = (Node::with_brokers(config(seed), 1), Rng::new(seed));
        node.ask(team("a", &[("prefix", "a."), ("limits.partitions", "12")]));
        let mut below = |bound| i32::try_from(rng.below(bound)).unwrap();
        for step in 0..30 {
            let image = node.published.clone();
            let own = image.teams().get("a").unwrap();
            let mut used = i32::try_from(image.partitions_of(own)).unwrap();
            let names = ["a.x", "a.y", "a-", "b"].map(|it| format!("{it}{}", step / 2));
            let more = [0; 4].map(|_| 1 + below(5));
            let fits = |(name, more): (&String, i32)| {
                let is_own = name.starts_with("a.");
                let fits = !is_own || used + more <= 12;
                used += i32::from(is_own && fits) * more;
                fits.then_some(()).ok_or(ErrorCode::PolicyViolation)
            };
            let all = names.iter().zip(more);
            let expected = Vec::from_iter(all.clone().map(fits));
            let has = |name: &str| {
                Some(i32::try_from(image.topic_by_name(name)?.partitions.len()).unwrap())
            };
            let grow = |(name, more): (&String, i32)| {
                Some(NewPartitions {
                    name: name.clone(),
                    new_total: has(name)? + more,
                    assignments: None,
                })
            };
            let request = match all.clone().map(grow).collect() {
                Some(topics) => ControllerRequest::CreatePartitions(CreatePartitions {
                    topics,
                    validate_only: false,
                }),
                None if step % 2 == 0 => {
                    create(all.map(|(name, more)| topic(name, more, 1)).collect())
                }
                None => {
                    let topics = image.topics_of(own).map(|it| TopicRef::Id(it.id)).collect();
                    node.ask(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
                    continue;
                }
            };
            let reply = node.ask(request);
            let found = if let ControllerReply::CreateTopics(all) = reply {
                Vec::from_iter(all.into_iter().map(|it| it.1.map(drop)))
            } else if let ControllerReply::CreatePartitions(all) = reply {
                Vec::from_iter(all.into_iter().map(|it| it.1))
            } else {
                panic!("{reply:?}")
            };
            let found = Vec::from_iter(found.into_iter().map(|it| it.map_err(|it| it.code)));
            assert_eq!(found, expected, "seed {seed}, step {step}");
        }
        assert_eq!(
            through_snapshot(&node.published).teams(),
            node.published.teams()
        );
    }
}

chronik_model::killed_by!(
    TeamForgetsOwnRequest,
    a_team_gets_exactly_the_partitions_that_fit_and_refuses_no_other
);

#[test]
fn a_bound_holds_for_what_a_client_changes() {
    let mut node = Node::with_brokers(config(1), 1);
    let of_topic = |user, key, value| {
        set(
            user,
            &[(ConfigResource::Topic("a.t".into()), &[(key, value)])],
        )
    };
    node.ask(create(vec![topic("a.t", 1, 1)]));
    node.ask(of_topic(None, "retention.ms", "-1"));
    node.ask(team(
        "a",
        &[("prefix", "a."), ("bounds.retention.ms", "..100")],
    ));
    let mut check = |request, expected| assert!(text(&node.ask(request)).contains(expected));
    check(of_topic(None, "segment.bytes", "5"), " ok");
    check(
        of_topic(None, "retention.ms", "101"),
        "it must be at most 100",
    );
    check(of_topic(None, "retention.ms", "100"), " ok");
    check(
        of_topic(Some(Principal::MIRROR), "retention.ms", "101"),
        " ok",
    );
}

#[test]
fn two_teams_of_one_request_do_not_share_a_prefix() {
    let mut node = Node::with_brokers(config(1), 1);
    let [a, b] = ["a", "b"].map(|it| ConfigResource::Team(it.into()));
    let reply = node.ask(set(
        None,
        &[(a, &[("prefix", "x.")]), (b, &[("prefix", "x.y")])],
    ));
    assert!(text(&reply).contains("overlaps with x. of team a"));
    assert_eq!(node.published.teams().iter().count(), 1);
}

#[test]
fn a_team_needs_level_4() {
    let mut config = config(1);
    config.settings.initial_level = Level::OLDEST;
    let (mut node, request) = (
        Node::with_brokers(config, 1),
        team("a", &[("prefix", "a.")]),
    );
    assert_eq!(request.level(), Level::FOUR);
    assert!(text(&node.ask(request)).contains("a team needs chronik.version 4"));
}
