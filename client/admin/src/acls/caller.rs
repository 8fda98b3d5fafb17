//! Whoever changes ACLs must be able to change them again, to undo a mistake.

use std::collections::BTreeSet;

use chronik_client::{Client, ClientError, ClientResult, plain};

use super::Acl;
use crate::configs;

/// Who asks, as ACLs see it.
#[derive(Debug, Default)]
pub struct Caller {
    /// Its principal and its groups, or the usual principals for its login.
    principals: Vec<String>,
    /// `None` if the cluster does not tell.
    is_super_user: Option<bool>,
    /// `allow.everyone.if.no.acl.found`, if the cluster tells.
    is_open_without_acls: bool,
}

impl Caller {
    /// Asks the cluster.
    pub fn of(client: &mut Client) -> Self {
        let told = configs::own_principal(client);
        let is_super_user = told.as_ref().map(|it| it.1);
        let principals = match told {
            Some((principals, false)) => principals,
            // An anonymous super user has no usual name, so it can delete what is allowed to all anonymous clients.
            Some((_, true)) | None => {
                let names = client.login().usual_names().into_iter();
                names.map(|it| format!("User:{it}")).collect()
            }
        };
        Self {
            principals,
            is_super_user,
            is_open_without_acls: is_super_user != Some(true) && is_open_without_acls(client),
        }
    }

    /// Its principal and its groups, or the usual principals for its login.
    #[must_use]
    pub fn principals(&self) -> &[String] {
        &self.principals
    }

    /// Whether the ACL applies to it.
    #[must_use]
    pub fn is_subject_of(&self, acl: &Acl) -> bool {
        let is_named = |it: &String| acl.principal == *it || acl.principal == "User:*";
        self.is_super_user != Some(true) && self.principals.iter().any(is_named)
    }

    /// Refuses changes after which it could not manage ACLs any more. `now` are those before them.
    ///
    /// # Errors
    /// [`ClientError::Usage`], which says what to do.
    pub fn check(&self, now: &BTreeSet<Acl>, new: &[Acl], deleted: &[Acl]) -> ClientResult<()> {
        if !self.is_locked_out(now, new, deleted) {
            return Ok(());
        }
        Err(ClientError::Usage(format!(
            "this change of ACLs would lock you out: {} could not manage ACLs any more. Allow it alter on the cluster and deny it nothing there, or run this as another user",
            plain(&self.principals.join(" or "))
        )))
    }

    fn is_locked_out(&self, now: &BTreeSet<Acl>, new: &[Acl], deleted: &[Acl]) -> bool {
        let of_cluster = |it: &&Acl| it.resource_type == "cluster";
        let before = Vec::from_iter(now.iter().filter(of_cluster));
        let staying = before.iter().copied().filter(|it| !deleted.contains(it));
        let after = Vec::from_iter(staying.chain(new.iter().filter(of_cluster)));
        match before.is_empty() {
            // It has listed the ACLs, so `allow.everyone.if.no.acl.found` has let it in. The first ACL ends that.
            true => {
                self.is_super_user == Some(false) && !after.is_empty() && !self.may_manage(&after)
            }
            false if after.is_empty() && self.is_open_without_acls => false,
            false => self.may_manage(&before) && !self.may_manage(&after),
        }
    }

    /// Its address is not known, so an ACL for some hosts is taken to be in its favour.
    fn may_manage(&self, of_cluster: &[&Acl]) -> bool {
        let mut own = of_cluster.iter().filter(|it| self.is_subject_of(it));
        let denies = |it: &&Acl| {
            (it.permission, it.host.as_str()) == ("deny", "*")
                && matches!(it.operation, "all" | "alter" | "describe")
        };
        !own.clone().any(denies)
            && own.any(|it| it.permission == "allow" && matches!(it.operation, "all" | "alter"))
    }
}

fn is_open_without_acls(client: &mut Client) -> bool {
    let node = client.nodes().unwrap_or_default().into_iter().next();
    let entries = node.and_then(|it| configs::of_broker(client, it).ok());
    entries
        .into_iter()
        .flatten()
        .any(|it| it.key == "allow.everyone.if.no.acl.found" && it.value.as_deref() == Some("true"))
}
