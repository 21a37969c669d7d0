//! Where static files come from: directories on the node's disk, and the published sites that a proxy holds in memory.

pub(crate) mod directory;
mod precompress;
pub(crate) mod site;
pub(crate) mod walk;

pub use precompress::{is_precompressed, precompress};
pub use site::{Content, Site, SiteFile, Sites};
