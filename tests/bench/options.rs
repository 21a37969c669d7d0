//! What the command line asks for.

use std::path::PathBuf;
use std::time::Duration;

use crate::instructions::callgrind;
use crate::peers::{Peer, Places, Selection};
use crate::program;
use crate::roo::Build;

/// A part of the benchmark, by its name on the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Proxy,
    Everyday,
    Visitors,
    Application,
    Http3,
    Memory,
    AccessLog,
    Instructions,
    Sampling,
    Policies,
    Sso,
    Tcp,
    Php,
    Cache,
    Wake,
    Discovery,
    Growth,
    Store,
    Cluster,
    Keys,
    Overwrites,
    Watchers,
    Learners,
    Names,
    Certificates,
    Issuing,
    Domains,
}

impl Part {
    pub const ALL: [Self; 27] = [
        Self::Proxy,
        Self::Everyday,
        Self::Visitors,
        Self::Application,
        Self::Http3,
        Self::Memory,
        Self::AccessLog,
        Self::Sampling,
        Self::Policies,
        Self::Sso,
        Self::Tcp,
        Self::Php,
        Self::Cache,
        Self::Wake,
        Self::Discovery,
        Self::Growth,
        Self::Names,
        Self::Certificates,
        Self::Issuing,
        Self::Domains,
        Self::Store,
        Self::Cluster,
        Self::Keys,
        Self::Overwrites,
        Self::Watchers,
        Self::Learners,
        // Last, since it ends the run if a count is above its limit.
        Self::Instructions,
    ];
    /// The parts that can measure a second binary of Roo.
    const WITH_BASELINE: [Self; 13] = [
        Self::Proxy,
        Self::Everyday,
        Self::Visitors,
        Self::Application,
        Self::Http3,
        Self::Memory,
        Self::AccessLog,
        Self::Policies,
        Self::Sso,
        Self::Tcp,
        Self::Php,
        Self::Cache,
        Self::Store,
    ];
    /// What much of something costs.
    const SCALE: [Self; 4] = [Self::Keys, Self::Overwrites, Self::Watchers, Self::Learners];

    pub fn name(self) -> &'static str {
        match self {
            Self::Proxy => "proxy",
            Self::Everyday => "everyday",
            Self::Visitors => "visitors",
            Self::Application => "application",
            Self::Http3 => "http3",
            Self::Memory => "memory",
            Self::AccessLog => "access-log",
            Self::Instructions => "instructions",
            Self::Sampling => "sampling",
            Self::Policies => "policies",
            Self::Sso => "sso",
            Self::Tcp => "tcp",
            Self::Php => "php",
            Self::Cache => "cache",
            Self::Wake => "wake",
            Self::Discovery => "discovery",
            Self::Growth => "growth",
            Self::Store => "store",
            Self::Cluster => "cluster",
            Self::Keys => "keys",
            Self::Overwrites => "overwrites",
            Self::Watchers => "watchers",
            Self::Learners => "learners",
            Self::Names => "names",
            Self::Certificates => "certificates",
            Self::Issuing => "issuing",
            Self::Domains => "domains",
        }
    }

    /// The peer without which the part has nothing to show.
    pub fn compared_with(self) -> Option<Peer> {
        matches!(self, Self::Issuing | Self::Domains).then_some(Peer::Caddy)
    }

    /// Whether the part cannot run without etcd.
    fn needs_etcd(self) -> bool {
        matches!(self, Self::Cluster | Self::Keys | Self::Watchers)
    }

    /// The parts that a word on the command line stands for; none if it is unknown.
    fn named(word: &str) -> Vec<Self> {
        match word {
            "scale" => Self::SCALE.to_vec(),
            "application" => vec![Self::Application, Self::Php],
            _ => Self::ALL.into_iter().filter(|part| part.name() == word).collect(),
        }
    }
}

/// The parts to run, and for how long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    parts: Vec<Part>,
    pub rounds: usize,
    /// The length of a round.
    seconds: u64,
    /// Only shows that everything works: one short round.
    pub quick: bool,
    pub peers: Selection,
    /// Leaves out all peers, also etcd and Varnish.
    pub alone: bool,
    /// A second binary of Roo, which is measured in the same rounds.
    baseline: Option<PathBuf>,
    /// Instead of the default sizes of the parts `names` and `learners`.
    pub names: Option<usize>,
    pub learners: Option<usize>,
    /// The options that change what is measured, as they were given.
    given: String,
}

const USAGE: &str = "usage: cargo bench -p roo-tests --bench peers -- [PART]... [--rounds N] [--seconds N] [--quick]\n\
                     \x20      [--without nginx|haproxy|traefik|caddy]... [--alone] [--baseline BINARY] [--names N] [--learners N]\n\
                     parts: proxy, everyday, visitors, application, http3, memory, access-log, instructions, sampling, policies, sso, tcp, php, cache, wake, discovery, growth, names, \
                     certificates, issuing, domains, store, cluster, keys, overwrites, watchers, learners; scale is the last four";

impl Options {
    /// Parses arguments; the error tells what is wrong and the usage.
    pub fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let mut arguments = arguments.into_iter();
        let (mut parts, mut rounds, mut seconds, mut quick) = (Vec::new(), None, None, false);
        let (mut without, mut names, mut learners) = (Vec::new(), None, None);
        let mut alone = false;
        let mut baseline = None;
        let mut given = String::new();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--quick" => quick = true,
                "--alone" => {
                    alone = true;
                    without.extend(Peer::ALL);
                    given.push_str(" --alone");
                }
                "--baseline" => {
                    let path = arguments.next().unwrap_or_default();
                    baseline = Some(binary(&argument, &path)?);
                    given.push_str(&format!(" --baseline {path}"));
                }
                // cargo's own addition
                "--bench" => {}
                "--rounds" => rounds = Some(positive(&argument, arguments.next())?),
                "--seconds" => seconds = Some(positive(&argument, arguments.next())?),
                "--names" => names = Some(positive(&argument, arguments.next())?),
                "--learners" => learners = Some(positive(&argument, arguments.next())?),
                "--without" => {
                    let program = arguments.next().unwrap_or_default();
                    let peers = Peer::of_program(&program);
                    if peers.is_empty() {
                        return Err(format!("--without needs the name of a peer\n{USAGE}"));
                    }
                    without.extend(peers);
                    given.push_str(&format!(" --without {program}"));
                }
                other => match Part::named(other) {
                    none if none.is_empty() => return Err(format!("unknown argument `{other}`\n{USAGE}")),
                    named => parts.extend(named),
                },
            }
        }
        if parts.is_empty() {
            parts = Part::ALL.to_vec();
        }
        let rounds = rounds.unwrap_or(if quick { 1 } else { 5 });
        let seconds = seconds.unwrap_or(if quick { 1 } else { 2 }) as u64;
        given.extend(names.map(|count| format!(" --names {count}")));
        given.extend(learners.map(|count| format!(" --learners {count}")));
        let peers = Selection::new(&Places::of_this_machine(), &without);
        Ok(Self { parts, rounds, seconds, quick, peers, alone, baseline, names, learners, given })
    }

    /// Whether a part is to be run.
    pub fn wants(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }

    /// The binaries of Roo to measure: the one under test, and then that of `--baseline`.
    pub fn builds(&self) -> Vec<Build> {
        let mut builds = vec![Build::under_test()];
        builds.extend(self.baseline.clone().map(Build::baseline));
        builds
    }

    /// Checks that each part can do what `--alone` and `--baseline` ask for.
    fn check_parts(&self) -> Result<(), String> {
        for part in &self.parts {
            if self.alone && (part.needs_etcd() || part.compared_with().is_some()) {
                return Err(format!("the part `{}` needs a peer: name other parts, or leave out --alone", part.name()));
            }
            if self.baseline.is_some() && !Part::WITH_BASELINE.contains(part) {
                let parts = Part::WITH_BASELINE.map(Part::name).join(", ");
                return Err(format!("the part `{}` cannot measure a --baseline. These can: {parts}", part.name()));
            }
        }
        Ok(())
    }

    /// Checks that this machine can run it; the error tells what to do.
    pub fn check(&self) -> Result<(), String> {
        self.check_parts()?;
        let mut programs = Vec::new();
        // nginx is also the upstream, so it is needed even if it is left out as a peer.
        if [Part::Proxy, Part::Everyday, Part::Visitors, Part::AccessLog].into_iter().any(|part| self.wants(part)) {
            programs.extend(["nginx", "wrk", "h2load", "taskset"]);
        }
        if self.wants(Part::Everyday) {
            programs.push("hey");
        }
        if self.wants(Part::Application) {
            programs.extend(["h2load", "taskset", "chrt"]);
        }
        if self.wants(Part::Http3) || self.wants(Part::Memory) {
            programs.extend(["nginx", "taskset"]);
        }
        if self.wants(Part::Sampling) {
            programs.push("valgrind");
        }
        if self.wants(Part::Instructions) {
            programs.extend(["nginx", "h2load", "valgrind", "callgrind_control", "taskset"]);
        }
        if self.wants(Part::Sso) {
            programs.extend(["nginx", "h2load", "taskset"]);
            programs.extend(self.peers.has(Peer::Traefik).then_some("oauth2-proxy"));
        }
        let loaded_by_wrk =
            [Part::Everyday, Part::Policies, Part::Tcp, Part::Php, Part::Cache, Part::Names, Part::Domains];
        if loaded_by_wrk.into_iter().any(|part| self.wants(part)) {
            programs.extend(["nginx", "wrk", "taskset"]);
        }
        if self.wants(Part::Cache) && !self.alone {
            programs.push("varnishd");
        }
        if self.wants(Part::Issuing) || self.wants(Part::Domains) {
            programs.push("pebble");
        }
        if self.wants(Part::Learners) {
            programs.push("ss");
        }
        if self.wants(Part::Store) || self.parts.iter().any(|part| part.needs_etcd()) {
            programs.push("findmnt");
            programs.extend((!self.alone).then_some("etcd"));
        }
        if programs.contains(&"nginx") {
            Places::of_this_machine().check_nginx()?;
        }
        programs.retain(|program| *program != "nginx");
        program::check(&programs)?;
        if self.wants(Part::Instructions) {
            callgrind::check()?;
        }
        if programs.contains(&"taskset") && std::thread::available_parallelism().map_or(1, usize::from) < 2 {
            return Err("comparing proxies needs two cores: one for the proxy, one for the load".to_owned());
        }
        Ok(())
    }

    /// How long each program is loaded in one round.
    pub fn round(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// The command that repeats this run.
    pub fn command(&self) -> String {
        let all = Part::ALL.into_iter().all(|part| self.wants(part));
        let chosen = Part::ALL.into_iter().filter(|part| !all && self.wants(*part));
        let parts: String = chosen.map(|part| format!(" {}", part.name())).collect();
        let quick = if self.quick { " --quick" } else { "" };
        format!(
            "cargo bench -p roo-tests --bench peers --{parts} --rounds {} --seconds {}{}{quick}",
            self.rounds, self.seconds, self.given
        )
    }
}

/// Cargo runs a benchmark in `tests/`, so a relative path is resolved from the workspace's root.
fn binary(flag: &str, path: &str) -> Result<PathBuf, String> {
    let binary = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).join(path);
    if program::try_version(&binary, "version").is_none() {
        return Err(format!(
            "{flag} needs the path of a binary of Roo, but `{path} version` prints no version\n{USAGE}"
        ));
    }
    Ok(binary)
}

fn positive(flag: &str, value: Option<String>) -> Result<usize, String> {
    let number = value.and_then(|text| text.parse().ok()).filter(|number| *number > 0);
    number.ok_or_else(|| format!("{flag} needs a number from 1\n{USAGE}"))
}
