//! Formatting a data directory on the real disk.

use std::sync::Arc;

use fencepost_broker::{Edge, Format};
use fencepost_storage::Disk;

use crate::clock::Clock;
use crate::configuration::ServerSettings;
use crate::edge::RealEdge;
use crate::error::ServerError;
use crate::health::Health;
use crate::server::open_disk;

/// Runs [`Format::run`] on the configured directory.
pub fn format_directory(settings: &ServerSettings, format: &Format) -> Result<Option<String>, ServerError> {
    format_disk(&open_disk(&settings.storage)?, settings, format)
}

/// Runs [`Format::run`] on `disk`.
pub fn format_disk(
    disk: &Arc<dyn Disk>,
    settings: &ServerSettings,
    format: &Format,
) -> Result<Option<String>, ServerError> {
    let edge = RealEdge::new(Health::default(), None, None)?;
    Ok(format.run(disk, &settings.broker, Clock::start().now().wall, &|| edge.random())?)
}
