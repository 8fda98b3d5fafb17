//! Users and tokens as bytes.

use std::sync::Arc;

use chronik_model::Principal;
use chronik_security::sasl::{Accounts, Fingerprint, ScramCredential, ScramHash, Secret};

use super::{Node, config, through_snapshot};
use crate::{ControllerReply, ControllerRequest, DelegationToken, LoginRequest, UserChange};

#[test]
fn users_and_tokens_survive_requests_records_and_snapshots() {
    let credentials = ScramHash::ALL.map(|hash| ScramCredential::of_salted(hash, b"p", b"s", 4096));
    let user = |name: &str, credential: Option<&ScramCredential>| UserChange {
        name: name.to_owned(),
        hash: ScramHash::Sha512,
        credential: credential.cloned(),
    };
    let token = |number: u8| {
        LoginRequest::CreateToken(Arc::new(DelegationToken {
            id: number.to_string(),
            owner: Principal::user("owner"),
            requester: Principal::user("requester"),
            renewers: vec![Principal::user("renewer")],
            issued_ms: 1,
            expiry_ms: i64::MAX - 1,
            max_ms: i64::MAX,
            fingerprint: Fingerprint([number; 32]),
            credentials: credentials.clone(),
        }))
    };
    let change = |number: u8, expiry_ms| LoginRequest::ChangeToken {
        fingerprint: Fingerprint([number; 32]),
        by: Principal::user("renewer"),
        expiry_ms,
    };
    let mut node = Node::with_brokers(config(1), 1);
    for request in [
        LoginRequest::AlterUsers(
            vec![user("ann", Some(&credentials[1]))],
            Secret::new("first"),
        ),
        LoginRequest::Bootstrap(
            "admin".to_owned(),
            Box::new(credentials.clone()),
            Secret::new("b"),
        ),
        LoginRequest::Bootstrap(
            "late".to_owned(),
            Box::new(credentials.clone()),
            Secret::new("c"),
        ),
        LoginRequest::AlterUsers(vec![user("admin", None)], Secret::new("d")),
        token(1),
        token(2),
        change(1, None),
        change(2, Some(i64::MAX)),
    ] {
        let request = ControllerRequest::Login(request);
        assert_eq!(
            ControllerRequest::decode(&request.encode()).as_ref(),
            Ok(&request)
        );
        assert_eq!(node.ask(request), ControllerReply::Partitions(vec![Ok(())]));
    }
    let image = through_snapshot(&node.published);
    assert_eq!(image.logins(), node.published.logins());
    assert_eq!(image.logins().decoy_key(), b"first");
    let users = ScramHash::ALL.map(|hash| image.logins().users(hash).collect::<Vec<_>>());
    assert_eq!(users, [["admin"], ["ann"]]);
    let tokens = image.logins().tokens().map(|it| (&*it.id, it.expiry_ms));
    assert_eq!(tokens.collect::<Vec<_>>(), [("2", i64::MAX)]);
}
