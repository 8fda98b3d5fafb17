//! Which ACLs somebody means.
//!
//! `acl delete` selects here, and deletes by exact filters, so it removes only what it has shown. A
//! wide filter could also match an ACL that was created meanwhile.

use std::net::IpAddr;

use chronik_client::plain;
use chronik_model::TopicName;
use chronik_model::rights::AddressRange;
use chronik_security::acl::{CLUSTER_NAME, WILDCARD};
use clap::Args;

use super::{Acl, OPERATIONS, PATTERNS};
use crate::words::Word;

/// As many as Kafka's controller takes in one operation.
const MOST_ACLS: usize = 10_000;

/// Every combination of these principals, hosts, operations and resources. In a search, what is left out matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct Selection {
    /// Who is allowed, such as User:ann, Group:pay or 'User:*'; repeatable.
    #[arg(long, alias = "allow-principal", value_name = "PRINCIPAL")]
    pub allow: Vec<String>,
    /// Who is denied, whatever else allows it; repeatable.
    #[arg(long, alias = "deny-principal", value_name = "PRINCIPAL")]
    pub deny: Vec<String>,
    /// Who is allowed or denied, to find ACLs; repeatable.
    #[arg(long)]
    pub principal: Vec<String>,
    /// The IP address of the client, or a CIDR range, repeatable; without it a new ACL has '*', for all.
    #[arg(long, value_name = "ADDRESS")]
    pub host: Vec<String>,
    /// What is done; repeatable, or with commas.
    #[arg(long, value_delimiter = ',', value_parser = OPERATIONS)]
    pub operation: Vec<Word>,
    /// What a producer needs: write, describe and create on each --topic, write and describe on each --transactional-id.
    #[arg(long)]
    pub producer: bool,
    /// What a consumer needs: read and describe on each --topic, read on each --group.
    #[arg(long)]
    pub consumer: bool,
    /// Also idempotent-write on the cluster, which brokers before Kafka 2.8 ask of a producer.
    #[arg(long, requires = "producer")]
    pub idempotent: bool,
    /// A topic, or '*' for all; repeatable.
    #[arg(long, value_name = "NAME")]
    pub topic: Vec<String>,
    /// A consumer group, or '*' for all; repeatable.
    #[arg(long, value_name = "NAME")]
    pub group: Vec<String>,
    /// The cluster.
    #[arg(long)]
    pub cluster: bool,
    /// A transactional id, or '*' for all; repeatable.
    #[arg(long, value_name = "ID")]
    pub transactional_id: Vec<String>,
    /// A delegation token, or '*' for all; repeatable.
    #[arg(long, value_name = "ID")]
    pub delegation_token: Vec<String>,
    /// An owner of delegation tokens, or '*' for all; repeatable.
    #[arg(long, value_name = "PRINCIPAL")]
    pub user_principal: Vec<String>,
    /// Whether names are literal or prefixed. To find ACLs, `any` takes both, and `match` all that apply to the name [default:
    /// literal, and match for `list`].
    #[arg(long, alias = "resource-pattern-type", value_parser = PATTERNS)]
    pub pattern: Option<Word>,
}

impl Acl {
    /// Whether a search for this name of a resource, with this pattern, finds it.
    pub fn is_found_by(&self, name: &str, pattern: Word) -> bool {
        match (pattern, self.pattern) {
            ("match", "prefixed") => name.starts_with(&self.name),
            ("match", _) => self.name == name || self.name == WILDCARD,
            _ => self.name == name && (pattern == "any" || pattern == self.pattern),
        }
    }

    /// Checks the principal, the host, the name and the pattern of a new one.
    ///
    /// # Errors
    /// Why it would match no request.
    pub fn check(&self) -> Result<(), String> {
        if self.resource_type == "cluster" && self.name != CLUSTER_NAME {
            return Err(format!("the name of the cluster is {CLUSTER_NAME}"));
        }
        if self.resource_type == "topic" && self.name != WILDCARD {
            self.check_topic()?;
        }
        // The names of all other resources follow the same rules.
        let alike = Selection {
            allow: vec![self.principal.clone()],
            host: vec![self.host.clone()],
            operation: vec![self.operation],
            topic: vec![self.name.clone()],
            pattern: Some(self.pattern),
            ..Selection::default()
        };
        alike.check()
    }

    /// Why it may not do what its author expects. Unlike a topic, a group or a transactional id may have a `*` in its name.
    pub fn warning(&self) -> Option<String> {
        let name = Some(&self.name).filter(|it| it.ends_with('*') && *it != WILDCARD)?;
        Some(format!(
            "the * in '{name}' is no wildcard. Resources can have a prefix, with the pattern prefixed"
        ))
    }

    /// Refuses a name or prefix that no topic can have. Such an ACL of another client can still be found and deleted.
    fn check_topic(&self) -> Result<(), String> {
        let name = &self.name;
        let is_prefix = |text: &str| matches!(text, "." | "..") || TopicName::new(text).is_ok();
        let why = match TopicName::new(name) {
            Err(why) if self.pattern != "prefixed" || !is_prefix(name) => why,
            Ok(_) | Err(_) => return Ok(()),
        };
        let remedy = match name.strip_suffix('*').filter(|it| is_prefix(it)) {
            Some(prefix) => format!(
                "a prefix has no '*' and the pattern prefixed. Write --topic {prefix} --pattern prefixed"
            ),
            None => format!("{why}. Give one name, '*' for all, or a prefix"),
        };
        Err(format!("no topic can match '{}': {remedy}", plain(name)))
    }
}

impl Selection {
    /// The ACLs that it spells out, in order.
    ///
    /// # Errors
    /// What is missing, or could never take effect.
    pub fn acls(&self) -> Result<Vec<Acl>, String> {
        self.check()?;
        let everywhere = [WILDCARD.to_owned()];
        let hosts = if self.host.is_empty() {
            &everywhere[..]
        } else {
            &self.host
        };
        let allowed = self.allow.iter().map(|it| ("allow", it));
        let principals = allowed.chain(self.deny.iter().map(|it| ("deny", it)));
        let callers = principals.flat_map(|who| hosts.iter().map(move |host| (who, host)));
        let mut acls = Vec::new();
        for (resource_type, name, pattern) in self.resources() {
            for operation in self.checked_operations(resource_type)? {
                let new = callers.clone().map(|((permission, principal), host)| Acl {
                    principal: principal.clone(),
                    resource_type,
                    name: name.to_owned(),
                    pattern,
                    permission,
                    operation,
                    host: host.clone(),
                });
                acls.extend(new.take(MOST_ACLS + 1));
                if acls.len() > MOST_ACLS {
                    return Err(format!(
                        "these are more than {MOST_ACLS} ACLs: make fewer at once"
                    ));
                }
            }
        }
        acls.sort_unstable();
        acls.dedup();
        Ok(acls)
    }

    /// Whether a search for it finds this ACL.
    pub(super) fn finds(&self, acl: &Acl) -> bool {
        let named = if acl.permission == "allow" {
            &self.allow
        } else {
            &self.deny
        };
        let is_whose = self.principals().next().is_none()
            || named
                .iter()
                .chain(&self.principal)
                .any(|it| *it == acl.principal);
        let is_host = |host: &String| {
            *host == acl.host || address(host).is_some_and(|it| Some(it) == address(&acl.host))
        };
        let is_operation =
            !self.names_operations() || self.operations(acl.resource_type).contains(&acl.operation);
        let has_pattern = |pattern| matches!(pattern, "any" | "match") || pattern == acl.pattern;
        let is_named = |(resource_type, name, pattern): (Word, &str, Word)| {
            acl.is_found_by(name, pattern) && resource_type == acl.resource_type
        };
        let is_resource = match self.resources().next() {
            None => self.pattern.is_none_or(has_pattern),
            // The cluster comes last. Where it is the only resource, a prefix can be meant for no other.
            Some(("cluster", name, _)) => {
                is_named(("cluster", name, self.pattern.unwrap_or("literal")))
            }
            Some(_) => self.resources().any(is_named),
        };
        is_whose
            && is_operation
            && is_resource
            && (self.host.is_empty() || self.host.iter().any(is_host))
    }

    pub(super) fn check_principals(&self) -> Result<(), String> {
        let mut wrong = self.principals().filter(|it| !it.contains(':'));
        wrong.next().map_or(Ok(()), |name| {
            Err(format!(
                "a principal has a type and a name: write User:{}",
                plain(name)
            ))
        })
    }

    /// A new ACL with such a mistake would match nobody, so a denial would protect nothing.
    fn check_spelling(&self) -> Result<(), String> {
        let principals = || self.principals().filter_map(|it| it.split_once(':'));
        let names = principals().flat_map(|(kind, name)| [kind, name]);
        let mut names = names.chain(self.resources().map(|(_, name, _)| name));
        if let Some(name) = names.find(|it| it.trim() != *it) {
            return Err(format!("remove the white space around {name:?}"));
        }
        for (kind, name) in principals() {
            if name.is_empty() {
                return Err("the name of a principal is empty: write User:* for everybody".into());
            }
            if name.ends_with('*') && (kind, name) != ("User", WILDCARD) {
                let why =
                    "a principal has no prefix: name one user or group, or User:* for everybody";
                return Err(why.into());
            }
            let is_meant = |it: &&str| kind != *it && kind.eq_ignore_ascii_case(it);
            if let Some(meant) = ["User", "Group"].into_iter().find(is_meant) {
                let name = plain(name);
                return Err(format!("a principal's type is exact: write {meant}:{name}"));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        self.check_principals()?;
        self.check_spelling()?;
        if let Some(host) = self.host.iter().find(|it| {
            *it != WILDCARD && address(it).is_none() && AddressRange::parse(it).is_none()
        }) {
            return Err(format!(
                "the host '{}' is no IP address: give an address, a range such as 10.0.0.0/8, or '*'",
                plain(host)
            ));
        }
        let is_prefixed_star = |it: (Word, &str, Word)| (it.1, it.2) == (WILDCARD, "prefixed");
        let why = if self.principals().next().is_none() || !self.principal.is_empty() {
            "say whose ACL it is. Use --allow or --deny"
        } else if !self.names_operations() {
            "say what is allowed or denied. Use --operation, --producer or --consumer"
        } else if self.producer && self.topic.is_empty() {
            "a producer needs a topic. Give --topic"
        } else if self.consumer && (self.topic.is_empty() || self.group.is_empty()) {
            "a consumer needs a topic and a group. Give --topic and --group"
        } else if self.resources().next().is_none() {
            "name a resource. Use --topic, --group or --cluster"
        } else if self.resources().any(|it| it.1.is_empty()) {
            "the name of a resource is empty: write '*' for all"
        } else if self.resources().any(is_prefixed_star) {
            "'*' stands for all names only with the pattern literal"
        } else if matches!(self.pattern, Some("any" | "match")) {
            "the pattern of a new ACL is literal or prefixed"
        } else {
            return Ok(());
        };
        Err(why.to_owned())
    }

    fn principals(&self) -> impl Iterator<Item = &String> {
        self.allow.iter().chain(&self.deny).chain(&self.principal)
    }

    /// Type, name and pattern of each.
    fn resources(&self) -> impl Iterator<Item = (Word, &str, Word)> {
        let pattern = self.pattern.unwrap_or("literal");
        let lists = [
            ("topic", &self.topic),
            ("group", &self.group),
            ("transactional-id", &self.transactional_id),
            ("delegation-token", &self.delegation_token),
            ("user", &self.user_principal),
        ];
        let named = lists.into_iter().flat_map(move |(kind, names)| {
            names.iter().map(move |it| (kind, it.as_str(), pattern))
        });
        // The cluster has one name, so a prefix is meant for the others.
        let of_cluster = if pattern == "prefixed" {
            "literal"
        } else {
            pattern
        };
        named.chain((self.cluster || self.idempotent).then_some((
            "cluster",
            CLUSTER_NAME,
            of_cluster,
        )))
    }

    const fn names_operations(&self) -> bool {
        self.producer || self.consumer || !self.operation.is_empty()
    }

    fn operations(&self, resource_type: Word) -> Vec<Word> {
        let shortcuts: [(bool, Word, &[Word]); 5] = [
            (self.producer, "topic", &["write", "describe", "create"]),
            (self.producer, "transactional-id", &["write", "describe"]),
            (self.idempotent, "cluster", &["idempotent-write"]),
            (self.consumer, "topic", &["read", "describe"]),
            (self.consumer, "group", &["read"]),
        ];
        let taken = shortcuts
            .into_iter()
            .filter(|it| it.0 && it.1 == resource_type);
        let taken = taken.flat_map(|it| it.2.iter().copied());
        taken.chain(self.operation.iter().copied()).collect()
    }

    fn checked_operations(&self, resource_type: Word) -> Result<Vec<Word>, String> {
        let known = match resource_type {
            "topic" => {
                "all, read, write, create, delete, alter, describe, describe-configs, alter-configs"
            }
            "group" => "all, read, delete, describe, describe-configs, alter-configs",
            "cluster" => {
                "all, create, delete, alter, describe, cluster-action, describe-configs, alter-configs, idempotent-write"
            }
            "transactional-id" => "all, write, describe, two-phase-commit",
            "delegation-token" => "all, describe",
            _ => "all, create-tokens, describe-tokens",
        };
        let asked = self.operations(resource_type);
        match asked
            .iter()
            .copied()
            .find(|it| !known.split(", ").any(|known| known == *it))
        {
            Some(wrong) => Err(format!(
                "a {resource_type} has no operation {wrong}; it has: {known}"
            )),
            None if asked.is_empty() => Err(format!(
                "nothing is allowed or denied on the {resource_type}: leave it out, or name an operation"
            )),
            None => Ok(asked),
        }
    }
}

fn address(host: &str) -> Option<IpAddr> {
    host.parse().ok().map(|it: IpAddr| it.to_canonical())
}
