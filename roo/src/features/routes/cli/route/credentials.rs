//! Credentials for flags: htpasswd files, password prompts, keys and CA files.

use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use roo_route::fields::Field;
use roo_route::parse::{PemBundle, revocation_lists_pem};
use serde_json::{Value, json};

use super::fields::Fields;
use crate::cli::{output, stdio, tls};
use crate::error::Failure;
use crate::input::{password, text};

/// The limit of a route document.
const FILE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Authentication")]
pub(super) struct AuthFlags {
    /// Require the password of this user, read from the terminal or standard input
    #[arg(long, value_name = "USER")]
    basic_auth_user: Option<String>,
    /// Require the password of a user in this htpasswd file
    #[arg(long, value_name = "FILE")]
    basic_auth_file: Option<PathBuf>,
    /// Read the OpenID Connect client's secret from this file
    #[arg(long, value_name = "FILE", conflicts_with = "oidc-client-secret")]
    oidc_client_secret_file: Option<PathBuf>,
    /// Declare the route public, so that it does not keep the protection of a wider route
    #[arg(long)]
    no_auth: bool,
}

impl AuthFlags {
    pub(super) fn reads_stdin(&self) -> bool {
        let files = [&self.basic_auth_file, &self.oidc_client_secret_file];
        self.basic_auth_user.is_some() || files.iter().any(|file| file.as_deref() == Some(Path::new("-")))
    }

    /// Adds to the users of `--basic-auth`.
    pub(super) fn add_to(&self, fields: &mut Fields) -> Result<(), Failure> {
        let given = fields.get("auth.basic").and_then(Value::as_array).into_iter().flatten();
        let mut users: Vec<String> = given.filter_map(Value::as_str).map(str::to_owned).collect();
        if let Some(path) = &self.basic_auth_file {
            users.extend(htpasswd(path)?);
        }
        users.extend(self.basic_auth_user.as_deref().map(with_password).transpose()?);
        fields.list("auth.basic", &users);
        if let Some(path) = &self.oidc_client_secret_file {
            fields.set("auth.oidc.client_secret", json!(read(path)?.trim()));
        }
        if self.no_auth {
            if fields.get("auth").is_some() {
                return Err(Failure::Usage("--no-auth contradicts the other authentication flags".to_owned()));
            }
            fields.set("auth", json!("none"));
        }
        Ok(())
    }
}

/// What `field` takes from a PEM or DER file, and nothing else of it. `-` is standard input.
pub(super) fn pem(field: &Field, path: &Path) -> Result<String, Failure> {
    let is_for_lists = field.name() == "crl";
    let kind = if is_for_lists { "revocation list" } else { "CA file" };
    let name = if path == Path::new("-") { Path::new("on standard input") } else { path };
    let bytes = text::read_bytes_or_stdin(path, PemBundle::BYTES_MAX)
        .map_err(|error| Failure::Failed(format!("cannot read the {kind} {}: {}", name.display(), error.cause)))?;
    let unusable = |cause: &dyn Display| Failure::Usage(format!("cannot use the {kind} {}: {cause}", name.display()));
    let lists = revocation_lists_pem(&bytes).map_err(|error| unusable(&error));
    if is_for_lists {
        let missing = || unusable(&"it holds no X509 CRL; use the output of `openssl ca -gencrl`");
        return Some(lists?).filter(|lists| !lists.is_empty()).ok_or_else(missing);
    }
    let (bundle, lists) = (tls::parse_ca_file(name, &bytes)?, lists?);
    let name = if path == Path::new("-") { Path::new("standard input") } else { path }.display();
    if bundle.has_private_key() {
        output::warn(format_args!("{name} contains a private key; only its certificates are sent"));
    }
    if field.parent().is_some_and(|parent| parent.child("crl").is_some()) {
        return Ok(bundle.certificates_pem() + &lists);
    }
    if !lists.is_empty() {
        output::warn(format_args!("{name} contains a revocation list, which Roo checks only for clients"));
    }
    Ok(bundle.certificates_pem())
}

pub(super) fn read(path: &Path) -> Result<String, Failure> {
    text::read_file_or_stdin(path, FILE_BYTES_MAX).map_err(|error| Failure::Failed(error.to_string()))
}

/// The entries of an htpasswd file. One without any is refused: the route would be open.
fn htpasswd(path: &Path) -> Result<Vec<String>, Failure> {
    let text = read(path)?;
    let entries: Vec<String> = roo_route::policy::password_lines(&text).map(str::to_owned).collect();
    if entries.is_empty() {
        return Err(Failure::Usage(format!("{} has no users; add one with `htpasswd -B FILE USER`", path.display())));
    }
    Ok(entries)
}

/// `user:hash`, with the password that is typed or piped in.
pub(super) fn with_password(user: &str) -> Result<String, Failure> {
    if user.is_empty() || user.contains(':') {
        return Err(Failure::Usage("--basic-auth-user takes a user name, without a colon or a password".to_owned()));
    }
    if roo_route::policy::password_lines(user).next().is_none() {
        return Err(Failure::Usage(format!("the user name {user:?} would be read as a comment; choose another name")));
    }
    let password = if io::stdin().is_terminal() { prompt(user)? } else { read(Path::new("-"))? };
    let password = password.strip_suffix('\n').unwrap_or(&password);
    if password.is_empty() {
        return Err(Failure::Usage(format!("the password is empty; {}", stdio::EMPTY_STDIN_FIX)));
    }
    Ok(format!("{user}:{}", password::hash(password).map_err(Failure::Usage)?))
}

fn prompt(user: &str) -> Result<String, Failure> {
    let terminal = console::Term::stderr();
    let ask = |question: &str| {
        let answer = terminal.write_str(question).and_then(|()| terminal.read_secure_line());
        answer.map_err(|error| Failure::Failed(format!("cannot read the password: {error}")))
    };
    let password = ask(&format!("Password for {}: ", crate::input::printable(user)))?;
    if ask("Repeat the password: ")? != password {
        return Err(Failure::Failed("the passwords differ; nothing was changed".to_owned()));
    }
    Ok(password)
}
