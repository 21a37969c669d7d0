//! What can be wrong with a label, in the words the user reads.

use super::{guards, names_origins};
use crate::snapshot::{Problem, ProblemKind, Severity};

/// A fault of one label. Its text names the value and the fix; the label's name stands beside it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("is empty: give it a value or remove it")]
    Empty,
    #[error("cannot be read ({reason}), so the service's routes stay unchanged: redeploy the service")]
    Unreadable { reason: String },
    #[error("exceed a limit ({reason}), so the service's routes are closed: spread them over several services")]
    OverLimit { reason: String },
    #[error("is missing, but '{because}' is set: add it, for example {example}")]
    Missing { because: String, example: String },
    #[error(
        "is '{value}' on the containers (labels) and '{winner}' on the service (deploy.labels): \
         the service's is used; remove one of the two"
    )]
    Differs { value: String, winner: String },
    #[error("is not a known label and is ignored: did you mean '{nearest}'?")]
    UnknownNear { nearest: String },
    #[error(
        "is not a known label; did you mean '{nearest}'? Its route is closed because the label may restrict access"
    )]
    UnknownGuard { nearest: String },
    #[error(
        "is not a known label. The routes that it may apply to are closed because it may restrict access: \
         correct or remove it. {advice}"
    )]
    Unknown { advice: String },
    #[error("is '{value}': write passthrough or terminate")]
    TlsMode { value: String },
    #[error("is '{value}': write true or false; until then the service's routes are closed")]
    NotABoolean { value: String },
    #[error("is '{value}': write https or http")]
    Scheme { value: String },
    #[error("is '{value}': write a port from 1 to 65535")]
    Port { value: String },
    #[error("names '{value}': write the host alone, such as shop.example, and put the path into roo.path")]
    HostIsUrl { value: String },
    #[error("names '{value}', which is not a valid host: {reason}; write one such as shop.example or *.shop.example")]
    Host { value: String, reason: String },
    #[error(
        "names '{value}', which is not a host: it may contain letters, digits, '-', '_' and '.' only; separate \
         hosts by commas"
    )]
    HostHasSpace { value: String },
    #[error(
        "names '{host}', which is almost '{guarded}' in '{label}', where access is restricted. The route is closed: \
         correct the spelling, or, if '{host}' is a different, public site, declare it with roo.routes.<name>.host"
    )]
    NearGuardedHost { host: String, guarded: String, label: String },
    #[error(
        "contains a private key, which Roo has discarded. Anyone who can inspect the service can read it: remove it from \
         the label and replace the key"
    )]
    PrivateKey,
    #[error("names more than {max} hosts: the rest is ignored; spread them over several services")]
    TooManyHosts { max: usize },
    #[error("is '{value}': write the service's name alone, such as shop_web or tasks.shop_web")]
    DestinationHost { value: String },
    #[error("is '{value}': put the port into DestinationPort and only the name here")]
    DestinationHostHasPort { value: String },
    #[error("is '{value}': write true or false")]
    Flag { value: String },
    #[error("contains '{value}', which is not a path prefix ({reason}): write one such as /api")]
    Path { value: String, reason: &'static str },
    #[error("is not valid JSON of the right type ({reason}): write for example {example}")]
    Json { reason: String, example: String },
    #[error("must be 'none', which declares the route public: for a password use roo.auth.basic")]
    NotNone,
    #[error("must be '{word}': for anything else use the labels that start with this one")]
    NotWord { word: &'static str },
    #[error(
        "has no password hash in entry {entry}: write user:hash as `htpasswd -nB user` prints it. In a Compose or stack \
         file write each $ of the hash as $$, and in a shell use single quotes, or parts of it are replaced as variables"
    )]
    NoHash { entry: usize },
    #[error("has $$ in the hash of entry {entry}: double the $ only in a Compose or stack file, and only once")]
    DoubledDollar { entry: usize },
    #[error("is ignored: {reason}")]
    Ignored { reason: String },
    #[error("is '{value}': write a whole number")]
    Number { value: String },
    #[error(
        "contains '{value}': write URLs separated by commas, each optionally followed by a space and a weight \
         from 0 to 100, such as http://tasks.shop_web:80 90, http://tasks.shop_next:80 10"
    )]
    Target { value: String },
    #[error("is '{value}': write https, http, or both with a comma between")]
    OriginScheme { value: String },
    #[error("is '{value}': write http, https, h2c or fastcgi")]
    ServiceScheme { value: String },
    #[error("is ignored because '{because}' sets the destination: remove one of the two")]
    Unused { because: String },
    #[error(
        "is missing, the service publishes {}, and {exposed}, so the port cannot be inferred: set it to the port \
         that the service listens on inside its container, for example {example}",
        ports(.published)
    )]
    PortUnknown { published: Vec<u16>, exposed: String, example: String },
    #[error(
        "is missing, and the image cannot be inspected from here, so port 80 is assumed: set it unless the image \
         exposes exactly one port, for example {example}"
    )]
    PortUnseen { example: String },
    #[error(
        "is missing, so requests go to the published port {port}, although the container also exposes {}: set it to \
         the port that serves HTTP, for example {example}",
        ports(.others)
    )]
    PortAmbiguous { port: u16, others: Vec<u16>, example: String },
    #[error(
        "routes to port {port}, but the image exposes only {}: correct it, unless the service really listens on \
         {port}",
        ports(.exposed)
    )]
    PortNotExposed { port: u16, exposed: Vec<u16> },
    #[error(
        "is not a valid origin ({reason}): write com.roo.host:<host>[:<port>]:<scheme>, such as \
         com.roo.host:shop.example:https"
    )]
    KeyForm { reason: String },
    #[error("routes to '{value}', which is not a valid destination: {reason}")]
    Destination { value: String, reason: String },
    #[error(
        "asks for {origin} to go to {dropped}, but '{label}' sends it to {kept}, which is used: \
         remove one of the two"
    )]
    ClaimedTwice { origin: String, label: String, kept: String, dropped: String },
    #[error(
        "asks for {origin} as '{label}' does, but with different access rules, so the route is closed: \
         remove one of the two"
    )]
    GuardedTwice { origin: String, label: String },
    #[error(
        "includes http, where clients cannot present the certificates that 'roo.client-tls.ca' requires, so only \
         https is served: remove http"
    )]
    NoHandshake,
    #[error(
        "applies only to HTTP, so {origin} is open to all clients: set {label} too (to 0.0.0.0/0, ::/0 if that is \
         intended)"
    )]
    PortStaysOpen { origin: String, label: String },
    #[error(
        "asks for {origin}, which service '{owner}' already has, so this one is ignored: remove the host from one \
         of the two, give it another roo.path, or share the requests with roo.weight"
    )]
    Taken { origin: String, owner: String },
    #[error(
        "is '{value}', which the service is not in ({}): write the name of one that it shares with Roo",
        self::networks(.networks)
    )]
    NetworkNotJoined { value: String, networks: Vec<String> },
    #[error(
        "is '{value}', which Roo is not in, so its tasks cannot be reached: attach Roo's service to that network, which publishes the site"
    )]
    NetworkNotOurs { value: String },
    #[error(
        "is not set, and the service shares no network with Roo ({}), so its tasks cannot be reached: attach both \
         to the same network, such as forenet, which publishes the site",
        self::networks(.networks)
    )]
    NoSharedNetwork { networks: Vec<String> },
}

impl Problem {
    /// If the only problem is a port that the image does not expose, a clause such as "the image exposes only the port 80".
    /// Many applications listen on such a port, so the clause matters only once a connection is refused.
    #[must_use]
    pub fn exposed_ports(&self) -> Option<String> {
        let ProblemKind::PortNotExposed(exposed) = &self.kind else { return None };
        Some(format!("the image exposes only {}", ports(exposed)))
    }
}

impl Fault {
    /// If `label` is wrong or not understood and may say who gets in: the one that was meant, as far as that is known.
    pub(crate) fn guard<'a>(&'a self, label: &'a str) -> Option<&'a str> {
        match self {
            Self::UnknownGuard { nearest } => Some(nearest),
            Self::Unknown { .. } => Some(label),
            _ => (self.severity() == Severity::Error && guards::closes_when_invalid(label)).then_some(label),
        }
    }

    pub(crate) fn kind(&self) -> ProblemKind {
        match self {
            Self::PortNotExposed { exposed, .. } => ProblemKind::PortNotExposed(exposed.clone()),
            _ => ProblemKind::Plain,
        }
    }

    /// An error if a route is missing because of it or leads to nobody, else a warning.
    pub(crate) fn severity(&self) -> Severity {
        match self {
            Self::UnknownNear { nearest } if names_origins(nearest) => Severity::Error,
            Self::Differs { .. }
            | Self::UnknownNear { .. }
            | Self::Ignored { .. }
            | Self::PrivateKey
            | Self::Unused { .. }
            | Self::NoHandshake
            | Self::PortStaysOpen { .. }
            | Self::PortUnseen { .. }
            | Self::PortAmbiguous { .. }
            | Self::PortNotExposed { .. } => Severity::Warning,
            _ => Severity::Error,
        }
    }
}

fn networks(names: &[String]) -> String {
    match names {
        [] => "it is in none".into(),
        names => format!("it is in {}", names.join(", ")),
    }
}

pub(crate) fn ports(published: &[u16]) -> String {
    match published {
        [] => "no port".into(),
        [only] => format!("the port {only}"),
        many => {
            let list: Vec<String> = many.iter().map(u16::to_string).collect();
            format!("the ports {}", list.join(", "))
        }
    }
}
