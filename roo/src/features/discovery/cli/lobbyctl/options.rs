//! The flags and environment variables of `lobbyctl`.
//!
//! Flags follow Go's rules: one or two dashes, `-name value` or `-name=value`, and none after the first command word.

use crate::input::{boolean, quote};

/// A parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) tls: bool,
    /// A name or an IP address, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) token: Option<String>,
    pub(super) json: bool,
    /// Empty if help was asked for.
    pub(super) command: Vec<String>,
}

pub(super) fn parse(arguments: &[String], env: impl Fn(&str) -> Option<String>) -> Result<Options, String> {
    let mut proto = None;
    let mut host = None;
    let mut port = None;
    let mut token = None;
    let mut json = false;

    let mut arguments = arguments.iter().peekable();
    while let Some(flag) = arguments.next_if(|argument| argument.len() > 1 && argument.starts_with('-')) {
        let flag = flag.strip_prefix("--").unwrap_or(&flag[1..]);
        let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        let slot = match name {
            "" => break,
            "h" | "help" => {
                arguments.by_ref().for_each(drop);
                break;
            }
            "json" => {
                json = value.map_or(Ok(true), boolean).map_err(|error| format!("-json: {error}"))?;
                continue;
            }
            "proto" => &mut proto,
            "host" => &mut host,
            "port" => &mut port,
            "token" => &mut token,
            _ => return Err(format!("unknown flag {}", quote(&format!("-{name}")))),
        };
        let value = value.or_else(|| arguments.next().map(String::as_str));
        *slot = Some(value.ok_or_else(|| format!("-{name} needs a value"))?.to_owned());
    }

    let or_env = |flag: Option<String>, variable: &str| {
        flag.filter(|text| !text.is_empty()).or_else(|| env(variable)).filter(|text| !text.is_empty())
    };
    let tls = match or_env(proto, "PROTOCOL").map(|text| text.to_ascii_lowercase()).as_deref() {
        None | Some("http") => false,
        Some("https") => true,
        Some(other) => return Err(format!("invalid protocol {}: expected http or https", quote(other))),
    };
    let port = match or_env(port.filter(|text| text != "0"), "PORT") {
        Some(text) => text.parse().map_err(|_| format!("invalid port {}: expected 1 to 65535", quote(&text)))?,
        None => 1313,
    };
    let host = or_env(host, "HOST").map_or_else(|| "127.0.0.1".to_owned(), |host| host.replace(['[', ']'], ""));
    Ok(Options { tls, host, port, token: or_env(token, "TOKEN"), json, command: arguments.cloned().collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str, env: &[(&str, &str)]) -> Result<Options, String> {
        let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        parse(&arguments, |name| env.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn flags_override_variables_and_end_at_the_command() {
        let env = [("HOST", "a"), ("PORT", "1"), ("TOKEN", "t"), ("PROTOCOL", "https")];
        let command = ["resolve", "-port"].map(str::to_owned).to_vec();
        let expected = Options { tls: true, host: "::1".into(), port: 2, token: Some("t".into()), json: true, command };
        assert_eq!(parsed("--host=[::1] -port 2 -json resolve -port", &env), Ok(expected));
    }

    #[test]
    fn the_default_is_the_local_agent() {
        let expected =
            Options { tls: false, host: "127.0.0.1".into(), port: 1313, token: None, json: false, command: vec![] };
        assert_eq!(parsed("-json=false -h discovery", &[]), Ok(expected));
    }

    #[test]
    fn errors_name_the_value() {
        for (line, part) in [("-x", "`-x`"), ("-port", "-port needs"), ("-port a", "`a`"), ("-proto ftp", "`ftp`")] {
            assert!(parsed(line, &[]).is_err_and(|error| error.contains(part)), "{line}");
        }
    }
}
