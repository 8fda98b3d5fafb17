//! Which promises the settings take away, as this broker sees them: now, or after a change.

use chronik_controller::ConfigMap;
use chronik_messages::{AUDIT_LOGGER, ClusterView, Exposure, LogLevel, without_effect};
use chronik_model::NodeId;
use chronik_model::config::{
    Layers, Risk, StagingSettings, TopicConfig, ZOOKEEPER_ADVICE, ZOOKEEPER_IS_IGNORED,
    misses_zookeeper, risks,
};
use chronik_model::rights::Operation::{Describe, DescribeConfigs};
use chronik_security::authorizer;
use chronik_status::MORE_IN_FLIGHT;
use chronik_status::config::{Answer, Caution, Draft, Resource};

use super::dry_run::{altered, altered_of_broker};
use crate::api::Context;
use crate::api::create_acls::groups_hold;

pub(super) fn of(context: &Context<'_>, draft: Option<&Draft>) -> Answer {
    Answer::Risks {
        broker: context.view.node_id.0,
        cautions: draft.map_or_else(|| of_cluster(context), |it| of_draft(context, it)),
    }
}

fn of_cluster(context: &Context<'_>) -> Vec<Caution> {
    let view = context.view;
    if !context.has(DescribeConfigs, authorizer::Resource::CLUSTER) {
        return vec![Caution {
            message: "you may not read the settings, so they were not checked".to_owned(),
            advice: "Authenticate as a principal with DescribeConfigs on the cluster.".to_owned(),
        }];
    }
    let mut exposure = Exposure::of_defaults(view, &view.layers());
    for topic in view.image.topics() {
        let risks = view.risks_of(topic, view.topic_config(topic.id));
        // The status names each partition that can not spare a node.
        let risks = risks.filter(|it| *it != Risk::NoFailover);
        exposure.add(visible(context, topic.name.as_str()), risks);
    }
    let mut cautions = exposure.cautions(|_| true);
    if view.image.members().is_none() && misses_zookeeper(&view.static_broker) {
        cautions.push(Caution {
            message: ZOOKEEPER_IS_IGNORED.to_owned(),
            advice: ZOOKEEPER_ADVICE.to_owned(),
        });
    }
    cautions.extend(unjoined(view));
    if context.loggers.audit() < LogLevel::Info {
        let node = view.node_id.0;
        cautions.push(Caution {
            message: "the audit log is switched off".to_owned(),
            advice: format!("Run `chronik config delete --broker-logger {node} {AUDIT_LOGGER}`, and leave that logger out of log.level."),
        });
    }
    cautions.extend(idle_rules(context));
    cautions
}

/// The first stored ACL and quota that do not do what they say. Earlier versions have taken them.
fn idle_rules(context: &Context<'_>) -> Vec<Caution> {
    let (image, mut cautions) = (&context.view.image, Vec::new());
    let mut add = |message, advice: &str| {
        let advice = advice.to_owned();
        cautions.push(Caution { message, advice });
    };
    let mut quotas = image.quotas().entries();
    if let Some((entity, how)) = quotas.find_map(|it| Some((it.0, it.0.never_matches()?))) {
        let message = format!("the quota of {entity} limits nobody: {how}");
        add(message, "Remove it with `chronik quota delete`.");
    }
    let is_visible = context
        .permissions()
        .has(Describe, authorizer::Resource::CLUSTER);
    if let Some(authorizer) = context.view.authorizer.as_ref().filter(|_| is_visible) {
        let (acls, has_groups) = (image.acls(), authorizer.has_groups());
        let mut idle =
            (acls.iter()).filter_map(|it| Some((it, it.fields().never_matches(has_groups)?)));
        if let Some((acl, why)) = idle.next() {
            let advice =
                "Create the ACL that was meant, and remove this one with `chronik acl delete`.";
            add(format!("the ACL `{acl}` {why}"), advice);
        }
        if let Err(advice) = groups_hold(context)
            && let Some(acl) = acls.iter().find(|it| has_groups && it.is_of_group())
        {
            let message = format!("the ACL `{acl}` does not hold on nodes of 0.4.0");
            add(message, &advice);
        }
    }
    cautions
}

/// Servers that have run alone stay apart when they are given one list of voters, and each looks healthy.
fn unjoined(view: &ClusterView) -> Option<Caution> {
    let members = view.image.members()?;
    let voters = view.static_broker.get("controller.quorum.voters")?;
    let listed = voters.split(',').filter(|it| !it.trim().is_empty()).count();
    (listed > 1 && members.nodes.len() == 1 && members.removed.is_empty()).then(|| Caution {
        message: format!("controller.quorum.voters lists {listed} nodes, but this one is a cluster of its own, and shares no record with the others"),
        advice: "Start the others with empty data directories, and run `chronik cluster add` for each. Clusters never merge, so first copy the records of any that has run alone.".to_owned(),
    })
}

fn of_draft(context: &Context<'_>, draft: &Draft) -> Vec<Caution> {
    let exposure = match &draft.resource {
        Resource::Topic(name) => of_topic(context, name, draft),
        Resource::Broker(node) => of_broker(context, node.map(NodeId), draft),
        Resource::Group(_) | Resource::Subscription(_) | Resource::Team(_) | Resource::Quota(_) => {
            None
        }
    };
    let is_whole = draft.is_new || draft.replicas.is_some();
    let is_wanted = |risk: Risk| is_whole || draft.values.keys().any(|it| risk.concerns(it));
    let mut cautions = exposure.unwrap_or_default().cautions(is_wanted);
    let values = draft.values.iter();
    cautions.extend(values.filter_map(|(key, value)| without_effect(key, value.as_ref()?)));
    cautions.extend(of_staging(draft));
    cautions
}

fn of_staging(draft: &Draft) -> Option<Caution> {
    let value = draft.values.get(StagingSettings::TOPIC_KEY)?.as_ref()?;
    value.trim().eq_ignore_ascii_case("true").then(|| Caution {
        message: "with staging an acknowledgement takes about 300 ms, which limits what one producer can send".to_owned(),
        advice: format!("{MORE_IN_FLIGHT} Add az=RACK to each client.id, unless chronik.rack.networks has its address."),
    })
}

fn of_topic(context: &Context<'_>, name: &str, draft: &Draft) -> Option<Exposure> {
    let (view, name) = (context.view, visible(context, name)?);
    let topic = view.image.topic_by_name(name).filter(|_| !draft.is_new);
    let own = altered(
        topic.map_or(&ConfigMap::new(), |it| &it.configs),
        &draft.values,
    );
    let config = TopicConfig::resolve(&own, &view.layers());
    let mut exposure = Exposure::default();
    if let Some(topic) = topic.filter(|_| draft.replicas.is_none()) {
        exposure.add(Some(name), view.risks_of(topic, &config));
    } else {
        let replicas = draft.replicas.unwrap_or_else(|| view.default_replicas());
        exposure.add(Some(name), risks(&config, replicas, view.broker_count()));
    }
    Some(exposure)
}

fn of_broker(context: &Context<'_>, node: Option<NodeId>, draft: &Draft) -> Option<Exposure> {
    let view = context.view;
    if node.is_some_and(|it| it != view.node_id)
        || !context.has(DescribeConfigs, authorizer::Resource::CLUSTER)
    {
        return None;
    }
    let values = altered_of_broker(view, node, &draft.values);
    let layers = match node {
        Some(_) => Layers {
            dynamic_broker: &values,
            ..view.layers()
        },
        // A value of this broker alone must not hide what the change does to the others.
        None => Layers {
            dynamic_default: &values,
            ..Layers::of_static(&view.static_broker)
        },
    };
    let mut exposure = Exposure::of_defaults(view, &layers);
    for topic in view.image.topics() {
        let risks = view.risks_of(topic, &TopicConfig::resolve(&topic.configs, &layers));
        exposure.add(visible(context, topic.name.as_str()), risks);
    }
    Some(exposure)
}

fn visible<'a>(context: &Context<'_>, topic: &'a str) -> Option<&'a str> {
    let resource = authorizer::Resource::topic(topic);
    context.has(DescribeConfigs, resource).then_some(topic)
}
