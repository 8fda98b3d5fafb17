//! Keys of staging, and of the racks of clients.

use crate::config::key::{ANY, Validator, between, config_keys};

config_keys! { STAGING:
    "chronik.rack.networks" List [""] Validator::RackNetworks, ClusterWide Honoured
        "The racks of clients by their addresses, such as a=10.0.0.0/20,b=10.0.16.0/20. The first that fits counts, unless the client.id names a rack with az=.";
    "chronik.staging.linger.ms" Int ["200"] between(1, 5_000), ClusterWide Honoured
        "Milliseconds for which a node gathers the batches of staged topics in one object. At most half of chronik.staging.timeout.ms counts.";
    "chronik.staging.timeout.ms" Int ["800"] between(10, 10_000), ClusterWide Honoured
        "Milliseconds that a request for a staged topic waits for the bucket at most. Its records are then sent directly.";
    "chronik.staging.url" String [] ANY, ReadOnly Honoured
        "The bucket through which staged topics are replicated: s3://BUCKET/PREFIX, gs://, az://, or a directory that all nodes share. It must be the same on all nodes.";
}
