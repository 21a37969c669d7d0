//! Static files: the destinations `site:NAME` and `file:/PATH`, and the published sites that a proxy holds in memory.

pub(crate) mod accel_redirect;
pub(crate) mod directory;
pub(crate) mod media_type;
pub(crate) mod path;
mod precompress;
pub(crate) mod site;
pub(crate) mod source;
pub(crate) mod walk;

pub use path::is_served;
pub use precompress::precompress;
pub use site::{Content, Site, SiteFile, Sites};
pub use source::{FileSource, SiteName, SiteNameError};
