//! Clients, the metrics that they push (KIP-714), and the traffic of their users.

use std::time::Duration;

use chronik_admin::clients::{self, KnownClient};
use chronik_admin::traffic::{self, UserTraffic};
use chronik_client::shape::Shape::{List, Number, Object, Text};
use chronik_client::shape::{Described, Field};
use chronik_http::{Need, Problem};
use chronik_model::ids::base_url_decode_16;
use serde_json::{Value, json};

use super::figures::SILENT;
use crate::call::{COMMAND, Call, Command, PAGE, PAGING, merged};
use crate::routes::Route;

const SERIES: &[Field] = fields! {
    has "name": Text, "As in /metrics, with its labels.";
    has "value": Number, "In the last push.";
};

pub(crate) const LIST: Route = Route {
    id: "list_clients",
    method: "GET",
    path: "/v1/clients",
    about: "The clients that support client metrics (KIP-714), by client.id. Needs Describe on the cluster.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only clients whose id, software, version, principal or host contains this, in any case.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        SILENT,
        fields! {
            has "items": List(&KnownClient::SHAPE), "The clients.";
            may "subscriptions": List(&Text), "The names of the subscriptions. Null without DescribeConfigs on the cluster.";
        },
    ],
    handler: Some(list),
};

pub(crate) const DESCRIBE: Route = Route {
    id: "describe_client",
    method: "GET",
    path: "/v1/clients/{instance}",
    about: "One client with its last push. The pages are those of its series. Needs Describe on the cluster.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only series that contain this, in any case.";
        },
    ],
    body: &[],
    answer: &[
        KnownClient::FIELDS,
        PAGE,
        fields! {
            has "items": List(&Object(&[SERIES])), "Its series, by name.";
        },
    ],
    handler: Some(describe),
};

pub(crate) const TRAFFIC: Route = Route {
    id: "list_traffic",
    method: "GET",
    path: "/v1/traffic",
    about: "The connections and bytes of each user, the busiest first. It measures the rates for a second. Needs Describe on the cluster.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only names that contain this, in any case.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        SILENT,
        COMMAND,
        fields! {
            has "items": List(&UserTraffic::SHAPE), "The users.";
            has "teams": List(&UserTraffic::SHAPE), "The sums of all teams' users.";
        },
    ],
    handler: Some(list_traffic),
};

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (mut all, silent) = clients::list(&mut call.client, None)?;
    let part = call.input.text("q").to_lowercase();
    let matches = |it: &KnownClient| {
        let texts = [
            &it.client_id,
            &it.software,
            &it.version,
            &it.principal,
            &it.host,
        ];
        texts.iter().any(|text| text.to_lowercase().contains(&part))
    };
    all.retain(matches);
    let (items, page) = call.input.page(all);
    let subscriptions = clients::subscriptions(&mut call.client).ok();
    let fields = json!({ "items": items, "not_answered": silent, "subscriptions": subscriptions });
    Ok(merged([fields, page]))
}

fn describe(call: &mut Call<'_>) -> Result<Value, Problem> {
    let unknown = || Problem::new(404, "no node knows this client: it may have ended");
    let instance = base_url_decode_16(call.input.text("instance")).ok_or_else(unknown)?;
    let (mut found, _) = clients::list(&mut call.client, Some(instance))?;
    let client = found.pop().ok_or_else(unknown)?;
    let part = call.input.text("q").to_lowercase();
    let series = client
        .series
        .iter()
        .filter(|it| it.0.to_lowercase().contains(&part));
    let series = series.map(|(name, value)| json!({ "name": name, "value": value }));
    let (items, page) = call.input.page(series.collect());
    Ok(merged([json!(client), json!({ "items": items }), page]))
}

fn list_traffic(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (mut all, silent) = traffic::measure(&mut call.client, Duration::from_secs(1))?;
    let teams = traffic::by_team(&all);
    let part = call.input.text("q").to_lowercase();
    all.retain(|it| (it.user.as_deref().unwrap_or_default().to_lowercase()).contains(&part));
    let (items, page) = call.input.page(all);
    let fields = json!({ "items": items, "teams": teams, "not_answered": silent });
    Ok(merged([
        fields,
        page,
        Command::new("user traffic").fields(),
    ]))
}
