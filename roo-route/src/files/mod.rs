//! Static files: the destinations `site:NAME` and `file:/PATH`, and the fields that say how they are served.

pub(crate) mod accel_redirect;
pub mod htaccess;
pub(crate) mod media_type;
pub mod path;
mod settings;
pub(crate) mod source;
pub mod withheld;

pub use accel_redirect::X_ACCEL_REDIRECT;
pub use media_type::{MediaType, MediaTypes};
pub use path::is_served;
pub use settings::Files;
pub use source::{FileSource, Location, SPECIAL, SiteName, SiteNameError};
