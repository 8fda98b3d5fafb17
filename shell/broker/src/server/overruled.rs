//! Tells at the start which of its settings do not count, because a value was set while brokers ran.

use chronik_model::calendar;
use chronik_model::config::{ConfigSource, Layers, Overruled, is_unset_default, overruled};
use chronik_node::{ClusterView, ConfigResource};
use chronik_runtime::log;
use chronik_settings::ServerConfig;

use crate::hub::Hub;

/// One warning for each overruled key.
pub(super) fn warn(hub: &Hub, config: &ServerConfig) {
    let Some(view) = hub.view() else { return };
    // The view also has defaults of clusters that nobody wrote.
    let layers = Layers {
        static_broker: &config.static_broker,
        ..view.layers()
    };
    for one in overruled(&layers) {
        log!(WARN, "{}", line(&view, one));
    }
}

fn line(
    view: &ClusterView,
    Overruled {
        key,
        by,
        value,
        source,
    }: Overruled<'_>,
) -> String {
    if is_unset_default(view.layers().dynamic_default, by) {
        return format!(
            "{key} is {value} in this cluster, which takes it from the settings of its controller: give all controllers the value of this node"
        );
    }
    let node = (source == ConfigSource::DynamicBroker).then_some(view.node_id);
    let flag = node.map_or_else(
        || "--broker-default".to_owned(),
        |node| format!("--broker {}", node.0),
    );
    let mut history = view.image.config_history().keys();
    let change = history.rfind(|it| it.resource == ConfigResource::Broker(node) && it.key == by);
    let change = change.map_or_else(String::new, |it| {
        format!(
            " (change {} of {} at {})",
            it.change,
            it.user,
            calendar::format(it.at_ms)
        )
    });
    format!(
        "{key} of the start is overruled by the live value {by}={value}{change}. To go back: config delete {flag} {by}"
    )
}
