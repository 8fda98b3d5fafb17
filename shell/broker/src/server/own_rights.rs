//! Finds at the start that other nodes would refuse this one, and says which line is missing.

use chronik_model::Principal;
use chronik_node::Roles;
use chronik_ports::tls::Loaded;
use chronik_runtime::log;
use chronik_security::authorizer::Authorizer;
use chronik_security::sasl::Credentials;
use chronik_settings::{Place, ServerConfig};

use super::Failure;

/// Other nodes are taken to have the same settings. A node that does not vote may have its right by an ACL instead.
///
/// # Errors
/// The node may vote and is no super user: ACLs can not be read before there is a quorum.
pub(super) fn check(config: &ServerConfig, stores: &Loaded) -> Result<(), Failure> {
    let authorizer = Authorizer::of(&config.static_broker);
    let (Some(cluster), Some(authorizer)) = (&config.cluster, authorizer) else {
        return Ok(());
    };
    let for_brokers = cluster.broker_listener.map(|_| Place::Brokers);
    for place in [Place::Quorum].into_iter().chain(for_brokers) {
        let credentials = match place == Place::Quorum {
            true => config.logins.quorum.as_ref().map(|(own, _)| own),
            false => config.logins.brokers.as_ref(),
        };
        let own = match credentials.map(Credentials::user) {
            None => stores.own_principal(place).unwrap_or(Principal::ANONYMOUS),
            Some(Some(user)) if place != Place::Quorum => Principal::user(user),
            // The settings of logins have checked the first, and only its issuer knows the name in a token.
            Some(_) => continue,
        };
        if authorizer.is_super_user(&own) {
            continue;
        }
        let given = config.static_broker.get("super.users");
        let given = given.map(|it| it.trim().trim_end_matches(';'));
        let line = match given.filter(|it| !it.is_empty()) {
            Some(given) => format!("super.users={given};{own}"),
            None => format!("super.users={own}"),
        };
        let problem = format!(
            "this node is {own} to other nodes, and needs ClusterAction. Name all nodes as super users on every node: {line}"
        );
        if place == Place::Quorum && cluster.roles != Roles::Broker {
            return Err(Failure::new(Failure::CONFIG, problem));
        }
        log!(WARN, "unless an ACL allows it: {problem}");
    }
    Ok(())
}
