//! Users of SCRAM. No answer holds a password.

use std::collections::BTreeMap;

use chronik_admin::users::{self, MECHANISMS, Salting};
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Integer, List, Object, Table, Text, Word};
use chronik_http::{Need, Problem};
use chronik_model::IntoBTree;
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Command, Input, PAGE, PAGING, merged};
use crate::routes::Route;

const USER: &[Field] = fields! {
    has "user": Text, "Its name.";
    has "mechanisms": Table(&Integer), "Those it can authenticate by, each with its iterations.";
};
const OUTCOME: &[Field] = fields! {
    has "user": Text, "Its name.";
    has "result": Text, "What was done.";
};

pub(crate) const LIST: Route = Route {
    id: "list_users",
    method: "GET",
    path: "/v1/users",
    about: "The users of SCRAM, by name. Needs Describe on the cluster.",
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
        COMMAND,
        fields! {
            has "items": List(&Object(&[USER])), "The users.";
        },
    ],
    handler: Some(list),
};

pub(crate) const CREATE: Route = Route {
    id: "create_user",
    method: "POST",
    path: "/v1/users",
    about: "Creates a user. Needs Alter on the cluster.",
    need: Need::Change,
    query: &[],
    body: fields! {
        has "user": Text, "Its name.";
        has "password": Text, "Its password.";
        may "mechanism": Word(MECHANISMS.names), "Without it both.";
        may "iterations": Integer, "From 4096 to 16384. Without it 8192.";
    },
    answer: &[OUTCOME, COMMAND],
    handler: Some(create),
};

pub(crate) const SET_PASSWORD: Route = Route {
    id: "set_password",
    method: "PATCH",
    path: "/v1/users/{user}",
    about: "Gives a user a new password. Needs Alter on the cluster.",
    need: Need::Change,
    query: &[],
    body: fields! {
        has "password": Text, "The new password.";
        may "mechanism": Word(MECHANISMS.names), "Its only mechanism from now on. Without it the user keeps its own.";
        may "iterations": Integer, "From 4096 to 16384. Without it the user keeps its own.";
    },
    answer: &[OUTCOME, COMMAND],
    handler: Some(set_password),
};

pub(crate) const DELETE: Route = Route {
    id: "delete_user",
    method: "DELETE",
    path: "/v1/users/{user}",
    about: "Deletes a user. Its ACLs and quotas stay. Needs Alter on the cluster.",
    need: Need::Change,
    query: &[],
    body: &[],
    answer: &[OUTCOME, COMMAND],
    handler: Some(delete),
};

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let mut all = users::list(&mut call.client)?;
    let part = call.input.text("q").to_lowercase();
    all.retain(|it| it.user.to_lowercase().contains(&part));
    let users = all.chunk_by(|a, b| a.user == b.user).filter_map(|own| {
        let mechanisms: BTreeMap<_, _> = own
            .iter()
            .map(|it| (it.mechanism, it.iterations))
            .into_btree();
        Some(json!({ "user": own.first()?.user, "mechanisms": mechanisms }))
    });
    let (items, page) = call.input.page(users.collect());
    Ok(merged([
        json!({ "items": items }),
        page,
        Command::new("user list").fields(),
    ]))
}

fn create(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    users::create(
        &mut call.client,
        input.text("user"),
        input.text("password"),
        &salting(input),
    )?;
    Ok(done(input, "user create", "created"))
}

fn set_password(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    users::set_password(
        &mut call.client,
        input.text("user"),
        input.text("password"),
        &salting(input),
    )?;
    Ok(done(input, "user set-password", "password set"))
}

fn delete(call: &mut Call<'_>) -> Result<Value, Problem> {
    users::delete(&mut call.client, call.input.text("user"))?;
    Ok(done(&call.input, "user delete", "deleted"))
}

fn salting(input: &Input) -> Salting {
    Salting {
        mechanism: MECHANISMS
            .find(input.text("mechanism"))
            .into_iter()
            .collect(),
        iterations: input
            .count("iterations")
            .map(|it| it.try_into().unwrap_or(u32::MAX)),
    }
}

fn done(input: &Input, verb: &str, result: &str) -> Value {
    let command = Command::new(verb)
        .option("mechanism", input.word("mechanism"))
        .option("iterations", input.word("iterations"))
        .on(&[input.text("user")]);
    merged([
        json!({ "user": input.text("user"), "result": result }),
        command.fields(),
    ])
}
