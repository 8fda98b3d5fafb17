//! What people have written for Kafka's Java programs. The server and the commands read it alike.

mod options;
mod properties;

pub use options::JavaOptions;
pub use properties::{NoProperty, Property, read_properties};
