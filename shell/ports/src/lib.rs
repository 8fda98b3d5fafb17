//! What every port of the server needs, whether for Kafka's protocol or for HTTP: sockets that listen, and TLS over them.

pub mod listen;
pub mod tls;
