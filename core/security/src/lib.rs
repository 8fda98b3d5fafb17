//! Who a client is, what it may do, and how much of it. Kafka's rules, without clock, sockets and files.

pub mod acl;
pub mod audit;
pub mod authorizer;
pub mod groups;
pub mod quotas;
pub mod sasl;
