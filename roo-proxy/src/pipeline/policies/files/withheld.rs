//! The rules by which Roo does not serve a file that exists. The log and `roo route explain` name them.

#[derive(Clone, Copy)]
pub(super) enum Withheld {
    Download,
    ScriptSource,
    Htaccess,
    Deleted,
}

impl Withheld {
    /// Continues a sentence whose subject is the file.
    pub(super) fn cause(self) -> &'static str {
        match self {
            Withheld::Download => "is in a directory of accel_redirect",
            Withheld::ScriptSource => "may be PHP source",
            Withheld::Htaccess => "is below an .htaccess file that denies all",
            Withheld::Deleted => "was deleted from the site, and is no script, style or font",
        }
    }

    /// How to serve the file.
    pub(super) fn fix(self) -> &'static str {
        match self {
            Withheld::Download => "to publish it, an administrator adds a route that serves that directory itself",
            Withheld::ScriptSource => "to send it, name its extension in files.types",
            Withheld::Htaccess => "to serve it, remove the .htaccess file",
            Withheld::Deleted => "to keep such files for an hour, list their directory in files.immutable",
        }
    }
}
