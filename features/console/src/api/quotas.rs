//! Quotas of users, client ids and addresses.

use chronik_admin::quotas::{self, Entity, Quota};
use chronik_client::shape::Shape::{List, OrNull, Table, Text};
use chronik_client::shape::{Described, Field};
use chronik_http::{Need, Problem};
use chronik_model::IntoBTree;
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Change, Command, PAGE, PAGING, merged};
use crate::routes::Route;

const ENTITY_TYPES: [&str; 3] = ["user", "client-id", "ip"];

const ITEMS: &[Field] = fields! {
    has "items": List(&Quota::SHAPE), "The quotas.";
};

pub(crate) const LIST: Route = Route {
    id: "list_quotas",
    method: "GET",
    path: "/v1/quotas",
    about: "The quotas that are set, by entity and key. Needs DescribeConfigs on the cluster.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only entities that contain this, in any case.";
        },
    ],
    body: &[],
    answer: &[PAGE, COMMAND, ITEMS],
    handler: Some(list),
};

pub(crate) const CHANGE: Route = Route {
    id: "change_quotas",
    method: "PATCH",
    path: "/v1/quotas",
    about: "Sets or removes quotas of one entity, and returns them. Needs AlterConfigs on the cluster, and to remove DescribeConfigs.",
    need: Need::Change,
    query: &[],
    body: fields! {
        has "entity": Table(&OrNull(&Text)), "A name for user, for client-id, for both, or for ip. Null is the default.";
        may "set": Table(&Text), "New values. Rates of bytes may end in K, M or G.";
        may "delete": List(&Text), "Keys to remove, in place of set.";
    },
    answer: &[COMMAND, ITEMS],
    handler: Some(change),
};

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let mut all = quotas::list(&mut call.client, &Entity::default())?;
    let part = call.input.text("q").to_lowercase();
    all.retain(|it| it.entity.to_string().to_lowercase().contains(&part));
    let (items, page) = call.input.page(all);
    Ok(merged([
        json!({ "items": items }),
        page,
        Command::new("quota list").fields(),
    ]))
}

fn change(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    let parts = input
        .0
        .get("entity")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let entity = Entity(
        parts
            .map(|(kind, name)| (kind.clone(), name.as_str().map(str::to_owned)))
            .into_btree(),
    );
    if entity.0.is_empty()
        || entity
            .0
            .keys()
            .any(|it| !ENTITY_TYPES.contains(&it.as_str()))
    {
        return Err(Problem::new(
            400,
            "an entity has user, client-id, both, or ip",
        ));
    }
    let (verb, words, items) = match input.change()? {
        Change::Set(words) => (
            "quota set",
            words,
            quotas::set(&mut call.client, &entity, &input.pairs("set")?)?,
        ),
        Change::Delete(keys) => {
            let items = quotas::delete(&mut call.client, &entity, &keys)?;
            ("quota delete", keys, items)
        }
    };
    let mut command = Command::new(verb);
    for (kind, name) in entity.0.into_iter().rev() {
        command = command
            .flag(&format!("{kind}-default"), name.is_none())
            .option(&kind, name);
    }
    Ok(merged([
        json!({ "items": items }),
        command.on(&words).fields(),
    ]))
}
