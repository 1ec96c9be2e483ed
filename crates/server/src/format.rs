//! Formatting a data directory on the real disk.

use fencepost_broker::{Edge, Format};

use crate::clock::Clock;
use crate::configuration::ServerSettings;
use crate::edge::RealEdge;
use crate::error::ServerError;
use crate::health::Health;
use crate::server::open_disk;

/// Runs [`Format::run`] on the configured directory.
pub fn format_directory(settings: &ServerSettings, format: &Format) -> Result<Option<String>, ServerError> {
    let (disk, edge) = (open_disk(&settings.storage)?, RealEdge::new(Health::default())?);
    Ok(format.run(&disk, &settings.broker, Clock::start().now().wall, &|| edge.random())?)
}
