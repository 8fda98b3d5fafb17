//! ACLs in the log, in snapshots, and on their way to the controller.

use std::ops::Range;

use chronik_model::Principal;
use chronik_security::acl::{Acl, AclFields, AclFilter};

use super::{Node, config, through_snapshot};
use crate::{AlterAcls, ControllerReply, ControllerRequest};

/// Six for each user.
fn acls(users: Range<usize>) -> Vec<Acl> {
    let principals = users.map(|number| Principal {
        kind: "User".into(),
        name: number.to_string().into(),
    });
    principals
        .flat_map(|it| Acl::allow_everything(&it))
        .collect()
}

fn filter(principal: Option<&str>) -> AclFilter {
    let fields = AclFields {
        resource: 1,
        name: None,
        pattern: 1,
        principal,
        host: None,
        operation: 1,
        permission: 1,
    };
    AclFilter::new(fields).unwrap()
}

/// The length of each list in the reply. Request and reply travel as bytes.
fn ask(node: &mut Node, request: AlterAcls) -> Option<Vec<usize>> {
    let sent = ControllerRequest::Acls(request);
    assert_eq!(
        ControllerRequest::decode(&sent.encode()).as_ref(),
        Ok(&sent)
    );
    let reply = node.ask(sent);
    assert_eq!(
        ControllerReply::decode(&reply.encode()).as_ref(),
        Ok(&reply)
    );
    let ControllerReply::Acls(lists) = reply else {
        assert_eq!(reply, ControllerReply::TooLarge);
        return None;
    };
    Some(lists.iter().map(Vec::len).collect())
}

#[test]
fn an_acl_is_there_once_and_outlives_a_snapshot() {
    let mut node = Node::with_brokers(config(1), 1);
    let twice = [acls(0..2), acls(0..2)].concat();
    assert_eq!(ask(&mut node, AlterAcls::Create(twice)), Some(vec![12]));
    assert_eq!(ask(&mut node, AlterAcls::Create(acls(1..3))), Some(vec![6]));
    let filters = ["User:1", "User:1", "User:7"].map(|it| filter(Some(it)));
    let deleted = ask(&mut node, AlterAcls::Delete(filters.into()));
    assert_eq!(deleted, Some(vec![6, 6, 0]));
    let image = node.controller.image();
    assert_eq!(image.acls().iter().count(), 12);
    assert_eq!(through_snapshot(image).acls(), image.acls());
}

#[test]
fn a_request_that_changes_too_many_changes_none() {
    let mut node = Node::with_brokers(config(1), 1);
    assert_eq!(ask(&mut node, AlterAcls::Create(acls(0..1_667))), None);
    assert!(node.controller.image().acls().is_empty());
    for users in [0..1_000, 1_000..1_667] {
        assert!(ask(&mut node, AlterAcls::Create(acls(users))).is_some());
    }
    assert_eq!(ask(&mut node, AlterAcls::Delete(vec![filter(None)])), None);
    assert_eq!(node.controller.image().acls().iter().count(), 10_002);
}
