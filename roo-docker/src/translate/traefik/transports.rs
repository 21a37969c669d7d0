//! Traefik's `serversTransports`. Labels hold only their names, and the default one is static configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_route::fields::NO_TIMEOUT_TEXT;

use super::super::{Fields, items};
use super::declared::{Label, Options, bare_name, duration};
use super::effects::Effects;

/// The name in `--traefik-transports`, Roo's label and Traefik's option.
const OPTIONS: [(&str, &str, &str); 5] = [
    ("insecure", "tls.insecure", "insecureskipverify"),
    ("server-name", "tls.server-name", "servername"),
    ("connect", "timeout.connect", "forwardingtimeouts.dialtimeout"),
    ("response", "timeout.response", "forwardingtimeouts.responseheadertimeout"),
    ("idle", "timeout.idle", "forwardingtimeouts.idleconntimeout"),
];

/// The settings of Traefik's transports by name. `default` is for services that name none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transports(Arc<BTreeMap<String, Fields>>);

impl Transports {
    /// The item of `--traefik-transports` for a transport with these options of Traefik, in lower case. `None` if Roo has
    /// none of them.
    pub fn item<'a>(name: &str, options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<String> {
        let options = options.into_iter().map(|(name, value)| (name.to_owned(), Label { name, value }));
        let fields = take_fields(&mut Options(options.collect()));
        let write = |(own, label, _): &(&str, &str, &str)| {
            fields
                .get(*label)
                .map(|value| if *own == "insecure" { (*own).to_owned() } else { format!("{own}:{value}") })
        };
        (!fields.is_empty())
            .then(|| format!("{name}={}", OPTIONS.iter().filter_map(write).collect::<Vec<_>>().join("+")))
    }

    /// Whether it has a transport of this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

impl std::str::FromStr for Transports {
    type Err = String;

    /// Reads a list such as `default=insecure, slow=response:5m+server-name:a.example`.
    fn from_str(list: &str) -> Result<Self, String> {
        let option = |text: &str| {
            let (name, value) = text.trim().split_once(':').unwrap_or((text.trim(), ""));
            let (name, label, _) = OPTIONS.iter().find(|(own, ..)| name.eq_ignore_ascii_case(own))?;
            let value = match (*name, value) {
                ("insecure", "") => "true",
                ("insecure", _) | (_, "") => return None,
                ("server-name", _) => value,
                _ => roo_route::parse::duration(value).ok().map(|_| value)?,
            };
            Some(((*label).to_owned(), value.to_owned()))
        };
        let parse = |item: &str| {
            let (name, options) = item.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
            Some((bare_name(name.trim()), options.split('+').map(option).collect::<Option<Fields>>()?))
        };
        let invalid = |item| {
            format!(
                "invalid transport {item:?}: expected NAME=OPTION+OPTION with the options insecure, server-name:NAME, \
                 connect:TIME, response:TIME and idle:TIME"
            )
        };
        let all = items(list).map(|item| parse(item).ok_or_else(|| invalid(item)));
        Ok(Self(Arc::new(all.collect::<Result<_, _>>()?)))
    }
}

/// Applies the transport that a service names, or else the default one. `declared` are those of the dynamic files. Without
/// the options that are ignored, a server is trusted less and never more.
pub(super) fn apply(declared: &BTreeMap<String, Options<'_>>, named: Option<Label<'_>>, effects: &mut Effects) {
    // Traefik waits for a response without a limit, unless the transport has one.
    effects.fields.entry("timeout.response".to_owned()).or_insert_with(|| NO_TIMEOUT_TEXT.to_owned());

    let name = named.map_or_else(|| "default".to_owned(), |label| bare_name(label.value));
    if let Some(options) = declared.get(&name).filter(|_| named.is_some()) {
        let Some(mut options) = effects.charge_budget(options).map(|()| options.clone()) else { return };
        effects.fields.extend(take_fields(&mut options));
        effects.ignore(options.0.into_values());
    } else if let Some(fields) = effects.transports.0.get(&name) {
        effects.fields.extend(fields.clone());
    } else if let Some(label) = named {
        let fix = "set --traefik-transports, as `roo apply --from traefik` prints it for the file that defines it";
        effects.warn(label.name, &format!("is ignored, since the transport '{name}' is unknown: {fix}"));
    }
}

fn take_fields(options: &mut Options<'_>) -> Fields {
    let field = |(own, label, option): &(&str, &str, &str)| {
        let value = match *own {
            "insecure" => options.flag(option).filter(|is_on| *is_on)?.to_string(),
            "server-name" => options.text(option)?.to_owned(),
            _ => options.text(option).map(duration).filter(|value| value != "0s")?,
        };
        Some(((*label).to_owned(), value))
    };
    OPTIONS.iter().filter_map(field).collect()
}
