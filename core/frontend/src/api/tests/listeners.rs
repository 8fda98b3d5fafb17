//! Clients are told of brokers by the listener that they came in on.

use chronik_messages::Client;

use super::{CLIENTS, Cluster, NOBODY};
use crate::api::Context;

#[test]
fn every_listener_has_its_own_addresses() {
    let cluster = Cluster::new(&[]);
    let check = |listener: usize, expected: &[(i32, &str, i32)]| {
        let client = Client {
            listener,
            ..NOBODY.clone()
        };
        let context = Context {
            client: &client,
            ..super::context(&cluster.view, &cluster.identity)
        };
        let all = context.addresses().live();
        let shown: Vec<_> = all
            .map(|each| (each.node_id.0, each.host, each.port))
            .collect();
        assert_eq!(shown, expected, "listener {listener}");
    };
    check(0, &[(1, "one.test", 8001), (2, "two.test", 8002)]);
    check(CLIENTS, &[(1, "one.test", 9001), (2, "two.test", 9002)]);
    // A broker without a listener of that name can not be reached that way.
    check(2, &[(1, "one.test", 7001)]);
    check(3, &[]);
}
