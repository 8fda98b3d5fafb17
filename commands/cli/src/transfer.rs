//! What the commands share that move or compare whole topics: `mirror`, `remote` and `backup`.

pub mod cluster;
pub mod schema_ids;
pub mod selection;
pub mod state;
pub mod work;

use crate::args::GlobalArgs;
use crate::error::CommandError;
use cluster::Cluster;

/// The cluster that the global flags name. Nothing is sent yet.
///
/// # Errors
/// [`CommandError::Usage`] if the client properties can not be read.
pub fn connect(globals: &GlobalArgs) -> Result<Cluster, CommandError> {
    let login = globals
        .login
        .load()
        .map_err(|error| CommandError::Usage(error.to_string()))?;
    Ok(Cluster::new(
        globals.brokers.clone(),
        login,
        globals.request_timeout(),
    ))
}
