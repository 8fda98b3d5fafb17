//! A super user who changes passwords, ACLs and quotas, one at a time and at any broker.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::{Describe, Read, Write};
use chronik_model::rights::ResourceType;
use chronik_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use chronik_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::create_acls_request::AclCreation;
use chronik_protocol::messages::delete_acls_request::DeleteAclsFilter;
use chronik_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, StrBytes,
};

use super::login::{mechanism, salted};
use crate::client::api::Request;
use crate::client::dice::Dice;
use crate::client::script::{Call, Client};
use crate::history::{AccessFact, Acl, Fact, Flow, Password, Setting, User};

/// A setting and its new value.
type Change = (Setting, Option<u32>);

pub(crate) async fn run(client: &mut Client) {
    let mut acls = vec![OPEN];
    acls.extend((0..OTHER_ACLS).map(|_| draw_acl(&mut client.dice)));
    let first = [
        (Setting::Acl(OPEN), Some(1)),
        (Setting::Password(User::Ann), Some(0)),
        (Setting::Password(User::Bob), Some(0)),
        (Setting::Quota(User::Pat, Flow::Produce), Some(RATES[0])),
        (Setting::Quota(User::Pat, Flow::Fetch), Some(RATES[1])),
    ];
    for change in first {
        while client.may_begin() && set(client, change).await.is_none() {
            client.pause(20, 100).await;
        }
    }
    let mut values = BTreeMap::from(first);
    while client.may_begin() {
        let (setting, value) = draw_change(&mut client.dice, &acls);
        let is_set = set(client, (setting, value)).await.is_some();
        if is_set && client.dice.chance(TAKEN_BACK_PERCENT) {
            let before = values.get(&setting).copied().flatten();
            client.sleep(1, 2).await;
            set(client, (setting, before)).await;
        } else if is_set {
            values.insert(setting, value);
        }
        client.think(2_000).await;
    }
}

/// It may leave a setting as it is.
fn draw_change(dice: &mut Dice, acls: &[Acl]) -> Change {
    match dice.between(0, 9) {
        0..=4 => {
            let acl = dice.pick(acls);
            let is_set = dice.chance(if acl.allows { 70 } else { 40 });
            (Setting::Acl(acl), is_set.then_some(1))
        }
        5..=7 => (
            Setting::Password(dice.pick(&[User::Ann, User::Bob])),
            dice.pick(&[None, Some(0), Some(0), Some(1)]),
        ),
        _ => {
            let flow = dice.pick(&[Flow::Produce, Flow::Fetch]);
            let rate = dice.chance(60).then(|| dice.pick(&RATES));
            (Setting::Quota(dice.pick(&User::ALL), flow), rate)
        }
    }
}

fn draw_acl(dice: &mut Dice) -> Acl {
    let (name, is_prefixed) = dice.pick(&[
        ("lasting-0", false),
        ("lasting-1", false),
        ("lasting-1", true),
        ("lasting-", true),
        ("lasting-", false),
        ("*", false),
    ]);
    Acl {
        allows: dice.chance(50),
        user: dice.chance(60).then(|| dice.pick(&User::ALL)),
        operation: dice.chance(80).then(|| dice.pick(&[Read, Write, Describe])),
        name,
        is_prefixed,
    }
}

/// `None` unless the change was acknowledged.
async fn set(client: &mut Client, change: Change) -> Option<()> {
    let mut call = Call::any();
    match change {
        (Setting::Password(user), number) => {
            if number.is_none() {
                call = call.tolerating(&[ErrorCode::ResourceNotFound]);
            }
            send(client, change, call, credential(user, number.map(Password))).await
        }
        (Setting::Acl(acl), Some(_)) => {
            let request = CreateAclsRequest::default().with_creations(vec![creation(acl)]);
            send(client, change, call.versions(1, 3), request).await
        }
        (Setting::Acl(acl), None) => {
            let request = DeleteAclsRequest::default().with_filters(vec![filter(creation(acl))]);
            send(client, change, call.versions(1, 3), request).await
        }
        (Setting::Quota(user, flow), rate) => {
            send(client, change, call.versions(0, 1), quota(user, flow, rate)).await
        }
    }
}

async fn send<Q: Request>(
    client: &mut Client,
    change: Change,
    call: Call,
    request: Q,
) -> Option<()> {
    let (setting, value) = change;
    let ticket = client.send(&call, &request).await?;
    client.note(Fact::Access(AccessFact::Sets(setting, value)));
    client.receive::<Q>(&call, &ticket).await.ok()?;
    client.note(Fact::Access(AccessFact::HasSet(setting)));
    Some(())
}

fn credential(user: User, password: Option<Password>) -> AlterUserScramCredentialsRequest {
    let name = StrBytes::from_string(user.to_string());
    let request = AlterUserScramCredentialsRequest::default();
    let Some(password) = password else {
        let deletion = ScramCredentialDeletion::default().with_name(name);
        return request.with_deletions(vec![deletion.with_mechanism(mechanism(user))]);
    };
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(name)
        .with_mechanism(mechanism(user))
        .with_iterations(4_096)
        .with_salt(Bytes::from_static(b"salt"))
        .with_salted_password(salted(user, password));
    request.with_upsertions(vec![upsertion])
}

fn creation(acl: Acl) -> AclCreation {
    let user = acl.user.map_or_else(|| "*".to_owned(), |it| it.to_string());
    AclCreation::default()
        .with_resource_type(ResourceType::Topic as i8)
        .with_resource_name(StrBytes::from_static_str(acl.name))
        .with_resource_pattern_type(if acl.is_prefixed { PREFIXED } else { LITERAL })
        .with_principal(StrBytes::from_string(format!("User:{user}")))
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(acl.operation.map_or(ALL, |it| it as i8))
        .with_permission_type(if acl.allows { ALLOW } else { DENY })
}

/// Finds this ACL and no other.
fn filter(acl: AclCreation) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal))
        .with_host_filter(Some(acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

fn quota(user: User, flow: Flow, rate: Option<u32>) -> AlterClientQuotasRequest {
    let entity = EntityData::default()
        .with_entity_type(StrBytes::from_static_str("user"))
        .with_entity_name(Some(StrBytes::from_string(user.to_string())));
    let op = OpData::default()
        .with_key(StrBytes::from_static_str(match flow {
            Flow::Produce => "producer_byte_rate",
            Flow::Fetch => "consumer_byte_rate",
        }))
        .with_value(rate.map_or(0.0, f64::from))
        .with_remove(rate.is_none());
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![op]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// Lets every guest do everything. It is in force for most of a run.
const OPEN: Acl = Acl {
    allows: true,
    user: None,
    operation: None,
    name: "lasting-",
    is_prefixed: true,
};
/// Of a hundred changes, those that are taken back at once. To a broker that has missed the first, the second changes nothing.
const TAKEN_BACK_PERCENT: u64 = 30;
const OTHER_ACLS: usize = 4;
/// Bytes per second.
const RATES: [u32; 2] = [1_500, 4_000];
/// Kafka's numbers in an ACL.
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
