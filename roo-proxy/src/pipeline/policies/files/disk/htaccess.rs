//! The one form of Apache's `.htaccess` that a PHP route obeys: a file that denies everything, without an exception.

use std::cell::RefCell;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use roo_util::text::decode_lossy;
use rustix::fs::{Mode, OFlags};
use tokio::time::Instant;

use super::{Disk, LOOKUP_TIMEOUT};
use crate::files::directory::{DiskError, FOR_READING, blocking};
use crate::map::Map;

/// How long a worker remembers what the file of a directory says, or that there is none.
const LIFETIME: Duration = Duration::from_secs(3);
const DIRECTORIES_MAX: usize = 1024;
const BYTES_MAX: u64 = 64 << 10;

/// Applications test for these modules to support several versions of Apache. Another test makes a denial conditional, as
/// `<IfModule !mod_rewrite.c>` does.
const VERSION_MODULES: [&str; 3] = ["authz_", "access", "version"];

thread_local! {
    /// By the directory's absolute path, each with the time at which it expires.
    static KNOWN: RefCell<Map<String, (Access, Instant)>> = RefCell::default();
}

/// What one file says about its directory, and those below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Denied,
    /// It admits everybody to some or all files, so it lifts the denial of a directory above.
    Granted,
    Inherited,
}

impl Disk {
    /// Whether the file at `path` is denied, by its own directory or by one above it within the route's directory.
    pub(in crate::pipeline::policies::files) async fn htaccess_denies(&self, path: &str) -> Result<bool, DiskError> {
        let location = [&self.directory.path, path].concat();
        let mut end = location.len();
        while let Some(slash) = location[..end].rfind('/').filter(|slash| slash + 1 >= self.directory.path.len()) {
            let directory = &location[..=slash];
            let access = match known(directory) {
                Some(access) => access,
                None => Box::pin(load(directory)).await?,
            };
            if access != Access::Inherited {
                return Ok(access == Access::Denied);
            }
            end = slash;
        }
        Ok(false)
    }
}

fn known(directory: &str) -> Option<Access> {
    let (access, expires) = KNOWN.with_borrow(|known| known.get(directory).copied())?;
    (Instant::now() < expires).then_some(access)
}

async fn load(directory: &str) -> Result<Access, DiskError> {
    let file = Path::new(directory).join(".htaccess");
    let reading = blocking(move || read(&file).map(|text| text.map_or(Access::Inherited, |text| access_in(&text))));
    let access = tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.map_err(|_| DiskError::Timeout)???;

    let now = Instant::now();
    KNOWN.with_borrow_mut(|known| {
        if known.len() >= DIRECTORIES_MAX {
            known.retain(|_, (_, expires)| now < *expires && fastrand::bool());
        }
        known.insert(directory.to_owned(), (access, now + LIFETIME));
    });
    Ok(access)
}

/// `None` if the file is missing, too long, or not readable for Roo. It blocks.
fn read(file: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    if !file.metadata().is_ok_and(|it| it.is_file() && it.len() <= BYTES_MAX) {
        return Ok(None);
    }
    let opened = match rustix::fs::open(file, FOR_READING | OFlags::CLOEXEC, Mode::empty()) {
        Err(rustix::io::Errno::ACCESS | rustix::io::Errno::NOENT) => return Ok(None),
        // Another error, such as a lack of descriptors, must not open the directory.
        opened => File::from(opened?),
    };

    let mut bytes = Vec::new();
    opened.take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

fn access_in(htaccess: &[u8]) -> Access {
    let mut denies = false;
    let mut has_exception = false;
    // For each open section, whether it applies to all requests.
    let mut sections = Vec::<bool>::new();

    for line in decode_lossy(htaccess).to_ascii_lowercase().lines() {
        let words: Vec<_> = line.split([' ', '\t', '"', '>']).filter(|word| !word.is_empty()).collect();
        match words[..] {
            ["deny", "from", "all"] | ["require", "all", "denied"] => denies |= !sections.contains(&false),
            ["allow", "from", "all"] | ["require", "all", "granted"] => return Access::Granted,
            ["allow" | "require", ..] | ["satisfy", "any"] => has_exception = true,
            [end, ..] if end.starts_with("</") => drop(sections.pop()),
            ["<ifmodule", module] => sections.push(VERSION_MODULES.iter().any(|name| module.contains(name))),
            ["<ifversion" | "<requireall", ..] | ["<files", "*"] | ["<filesmatch", ".*"] => sections.push(true),
            [start, ..] if start.starts_with('<') => sections.push(false),
            _ => {}
        }
    }
    if denies && !has_exception { Access::Denied } else { Access::Inherited }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denial_of_everything_counts() {
        for (htaccess, access) in [
            ("Require all denied", Access::Denied),
            ("\u{feff}Deny  from all\r\nSatisfy All\r\n", Access::Denied),
            ("<IfModule !mod_authz_core.c>\nOrder allow,deny\nDeny from all\n</IfModule>", Access::Denied),
            ("<Files \"*\">\nRequire all denied\n</Files>\n# Require all granted", Access::Denied),
            ("RewriteEngine On\nRewriteRule . /index.php [L]", Access::Inherited),
            ("<Files *.php>\ndeny from all\n</Files>", Access::Inherited),
            ("<IfModule !mod_rewrite.c>\nRequire all denied\n</IfModule>", Access::Inherited),
            ("Deny from all\nAllow from 192.0.2.1", Access::Inherited),
            ("Require all denied\nRequire ip 192.0.2.1", Access::Inherited),
            ("Require all denied\n<Files a.css>\nRequire all granted\n</Files>", Access::Granted),
        ] {
            assert_eq!(access_in(htaccess.as_bytes()), access, "{htaccess}");
        }
    }
}
