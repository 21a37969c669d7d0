//! Where log lines go: standard output, as text on a terminal, else as JSON. `ROO_LOG` sets what is told.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

use super::output::{STDERR, STDOUT};

/// Starts logging at `default`, unless `ROO_LOG` says otherwise (`debug`, `roo_kv=debug,warn`).
pub(super) fn start(default: &str) {
    let given = std::env::var("ROO_LOG").ok().filter(|text| !text.is_empty());
    // openraft tells at these levels what roo-kv tells again in its own words. What is given later wins.
    // The NATS client logs every reconnect attempt; the bus logs each cause once.
    let text = format!("openraft=error,async_nats=off,{}", with_features(given.as_deref().unwrap_or(default)));
    let filter = EnvFilter::try_new(&text).unwrap_or_else(|_| {
        let error =
            format!("roo: ROO_LOG: `{text}` is not a valid filter; write for example info or roo_kv=debug,info\n");
        STDERR.send(error.as_bytes());
        EnvFilter::new(default)
    });
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_target(true).with_writer(|| &*STDOUT);
    if std::io::stdout().is_terminal() {
        builder.init();
    } else {
        builder.json().flatten_event(true).init();
    }
}

/// Lets a directive such as `roo::certs=debug` also match `roo::features::certs`.
fn with_features(filter: &str) -> String {
    let own = filter.split(',').filter_map(|directive| directive.strip_prefix("roo::"));
    own.fold(filter.to_owned(), |all, rest| format!("{all},roo::features::{rest}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_feature_can_be_named_without_its_folder() {
        assert_eq!(super::with_features("warn,roo::certs=debug"), "warn,roo::certs=debug,roo::features::certs=debug");
    }
}
