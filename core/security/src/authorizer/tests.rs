use chronik_model::rights::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use chronik_model::rng::Rng;

use super::*;
use crate::acl::{AclFields, AclFilter, InvalidAcl};

/// An ACL of a topic from `allow|deny PRINCIPAL HOST OPERATION NAME`. A name that ends with `+` is a prefix.
fn acl(line: &str) -> Acl {
    let words: Vec<&str> = line.split(' ').collect();
    let operations = [Read, Write, Delete, Alter, Describe, AlterConfigs];
    let operation = operations.iter().find(|it| format!("{it:?}") == words[3]);
    assert!(operation.is_some() || words[3] == "All");
    Acl::new(AclFields {
        resource: 2,
        name: words[4].trim_end_matches('+'),
        pattern: if words[4].ends_with('+') { 4 } else { 3 },
        principal: words[1],
        host: words[2],
        operation: operation.map_or(2, |it| *it as i8),
        permission: if words[0] == "allow" { 3 } else { 2 },
    })
    .unwrap()
}

fn acls(lines: &[&str]) -> Acls {
    let mut acls = Acls::default();
    lines.iter().for_each(|line| acls.insert(&acl(line)));
    acls
}

fn authorizer(super_users: &str, allows_everyone: bool) -> Authorizer {
    let allows_everyone = allows_everyone.to_string();
    let settings = [
        ("authorizer.class.name", AUTHORIZER_CLASSES[0]),
        ("super.users", super_users),
        ("allow.everyone.if.no.acl.found", &allows_everyone),
    ];
    Authorizer::of(&settings.map(|(k, v)| (k.to_owned(), v.to_owned())).into()).unwrap()
}

static ANN: Principal = Principal {
    kind: std::borrow::Cow::Borrowed("User"),
    name: std::borrow::Cow::Borrowed("ann"),
};

fn ann(host: &str) -> Subject<'_> {
    let principal = &ANN;
    let groups = &Groups::None;
    Subject {
        principal,
        groups,
        host,
    }
}

fn may(authorizer: &Authorizer, acls: &Acls, operation: Operation) -> bool {
    let orders = Resource::topic("orders");
    let decision = authorizer.decide(acls, ann("::1"), operation, orders);
    decision.is_allowed()
}

#[test]
fn acls_and_super_users_apply_by_group() {
    let check = |lines: &[&str], groups: &Groups, expected| {
        let (acls, who) = (
            acls(lines),
            Subject {
                groups,
                ..ann("::1")
            },
        );
        let (authorizer, orders) = (authorizer("Group:root", false), Resource::topic("orders"));
        let found = authorizer.decide(&acls, who, Read, orders).is_allowed();
        assert_eq!(found, expected, "{lines:?} {groups}");
        let some = authorizer.allows_some(&acls, who, Read, ResourceType::Topic);
        assert_eq!(some, expected, "{lines:?} {groups}");
    };
    let (own, allow, deny) = (
        "allow User:ann * All *",
        "allow Group:a * All *",
        "deny Group:b * All *",
    );
    check(&[allow], &Groups::of(["c", "a"]), true);
    check(&[allow], &Groups::of(["b"]), false);
    check(&["allow User:a * All *"], &Groups::of(["a"]), false);
    check(&["allow Group:a ::2 All *"], &Groups::of(["a"]), false);
    check(&[allow, deny], &Groups::of(["a", "b"]), false);
    check(&[own, deny], &Groups::of(["b"]), false);
    check(&[own, deny], &Groups::None, true);
    check(&[own, deny], &Groups::Unknown, false);
    check(&[own, allow], &Groups::Unknown, true);
    check(&[allow], &Groups::Unknown, false);
    check(&[deny], &Groups::of(["b", "root"]), true);
}

#[test]
fn acls_apply_by_principal_host_operation_and_name() {
    let check = |lines: &[&str], operation, expected| {
        let found = may(&authorizer("", false), &acls(lines), operation);
        assert_eq!(found, expected, "{lines:?} {operation:?}");
    };
    check(&[], Read, false);
    check(&["allow User:ann * Read orders"], Read, true);
    check(&["allow User:ann * Read orders"], Write, false);
    check(&["allow User:ann * Read order"], Read, false);
    check(&["allow User:ann * Read order+"], Read, true);
    check(&["allow User:ann * Read orders+"], Read, true);
    check(&["allow User:ann * Read orders2+"], Read, false);
    check(&["allow User:ann * Read *"], Read, true);
    check(&["allow User:ann * Read *+"], Read, false);
    check(&["allow User:* * All *"], Create, true);
    check(&["allow User:Ann * All *"], Read, false);
    check(&["allow Group:ann * All *"], Read, false);
    check(&["allow Group:* * All *"], Read, false);
    check(&["allow User:ann 0:0:0:0:0:0:0:1 Read *"], Read, true);
    check(&["allow User:ann ::2 Read *"], Read, false);
    check(&["allow User:ann * Delete *"], Describe, true);
    check(&["allow User:ann * Alter *"], DescribeConfigs, false);
    check(&["allow User:ann * AlterConfigs *"], DescribeConfigs, true);
    check(&["allow User:ann * AlterConfigs *"], Describe, false);
    let all = "allow User:ann * All orders";
    check(&[all, "deny User:* * Read o+"], Read, false);
    check(&[all, "deny User:ann * Read *"], Describe, true);
    check(&[all, "deny User:ann * Describe *"], Read, true);
    check(&[all, "deny User:ann ::1 All *"], Describe, false);
}

#[test]
fn super_users_and_unprotected_resources() {
    let denied = acls(&["deny User:ann * All *"]);
    assert!(may(
        &authorizer("User:CN=a,O=b; User:ann", false),
        &denied,
        Read
    ));
    assert!(!may(&authorizer("User:*", false), &denied, Read));
    let open = authorizer("", true);
    let mut others = acls(&["allow User:bob * Read payments"]);
    assert!(may(&open, &others, Write));
    others.insert(&acl("deny User:bob * Read or+"));
    assert!(!may(&open, &others, Write));
    others.remove(&acl("deny User:bob * Read or+")).unwrap();
    assert!(may(&open, &others, Write));
    assert_eq!(others, acls(&["allow User:bob * Read payments"]));
    assert_eq!(Authorizer::of(&BTreeMap::new()), None);
}

#[test]
fn writing_to_some_topic_needs_an_allow_that_is_not_covered() {
    let check = |rules: &[(&str, &str)], expected| {
        let mut all = Acls::default();
        for (permission, name) in rules {
            all.insert(&acl(&format!("{permission} User:ann * Write {name}")));
        }
        let found = authorizer("", false).allows_some(&all, ann("::1"), Write, ResourceType::Topic);
        assert_eq!(found, expected, "{rules:?}");
    };
    check(&[], false);
    check(&[("allow", "ab")], true);
    check(&[("allow", "ab"), ("deny", "ab")], false);
    check(&[("allow", "ab"), ("deny", "a+")], false);
    check(&[("allow", "ab"), ("deny", "*")], false);
    check(&[("allow", "ab+"), ("deny", "ab")], true);
    check(&[("allow", "ab+"), ("deny", "abc+")], true);
    check(&[("allow", "ab+"), ("deny", "ab+")], false);
    check(&[("allow", "*"), ("deny", "h+"), ("deny", "*+")], true);
}

#[test]
fn the_index_finds_what_a_scan_finds() {
    let mut rng = Rng::new(7);
    let mut word = || -> String {
        let length = 1 + rng.below(4);
        let mut letter = || ['a', 'b', '\u{e4}', '\u{e5}'][usize::try_from(rng.below(4)).unwrap()];
        (0..length).map(|_| letter()).collect()
    };
    for _ in 0..200 {
        let mut all = Acls::default();
        for number in 0..30 {
            let mark = if number % 3 == 0 { "" } else { "+" };
            all.insert(&acl(&format!("allow User:ann * Read {}{mark}", word())));
        }
        let name = word() + &word();
        let filter = AclFilter::new(AclFields {
            resource: 1,
            name: Some(&name),
            pattern: 2,
            principal: None,
            host: None,
            operation: 1,
            permission: 1,
        });
        let filter = filter.unwrap();
        let mut found: Vec<&Acl> = all.matching(&filter).collect();
        let applies = |acl: &&Acl| match acl.name() {
            (Pattern::Literal, own) => name == own,
            (Pattern::Prefixed, own) => name.starts_with(own),
        };
        let mut scanned: Vec<&Acl> = all.iter().filter(applies).collect();
        found.sort();
        scanned.sort();
        assert_eq!(found, scanned, "{name}");
    }
}

#[test]
fn fields_are_checked() {
    let good = acl("allow User:ann * Read orders");
    assert_eq!(Acl::new(good.fields()).as_ref(), Ok(&good));
    let check = |change: fn(&mut AclFields<&str>), expected| {
        let mut fields = good.fields();
        change(&mut fields);
        assert_eq!(Acl::new(fields), Err(expected));
    };
    check(|it| it.name = "", InvalidAcl::NoName);
    check(|it| it.resource = 4, InvalidAcl::ClusterName);
    check(|it| it.principal = "ann", InvalidAcl::Principal);
    check(|it| it.pattern = 2, InvalidAcl::Number("pattern type", 2));
    check(|it| it.operation = 1, InvalidAcl::Number("operation", 1));
}

#[test]
fn the_writers_of_a_topic_may_describe_another_only_if_each_may_from_everywhere() {
    let ann = "allow User:ann * Write t";
    for (lines, allows_everyone, expected) in [
        (&[ann, "allow User:ann * Read o+"][..], false, true),
        (&[ann, "allow User:bob * Read other"], false, false),
        (&["allow User:ann * AlterConfigs t"], false, false),
        (&["allow User:ann * Read t"], false, true),
        (&[ann, "allow User:ann ::1 Read other"], false, false),
        (&[ann, "allow User:* * Read other"], false, true),
        (
            &["allow User:* * All *", "deny User:bob 10.0.0.0/8 All o+"],
            false,
            false,
        ),
        (&["allow User:ann * Read other"], true, false),
        (&[], true, true),
        (&["allow Group:a * Write t"], false, false),
        (&["allow Group:a * All *"], false, true),
        (
            &["allow Group:a * All *", "deny Group:b * All other"],
            false,
            false,
        ),
    ] {
        let authorizer = authorizer("", allows_everyone);
        let found = authorizer.writers_may_describe(&acls(lines), "t", "other");
        assert_eq!(found, expected, "{lines:?}");
    }
}
