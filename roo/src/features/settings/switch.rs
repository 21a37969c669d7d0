//! Brings the running process to other stored settings. [`Switch::prepare`] may fail and changes nothing; [`Switch::commit`] cannot fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roo_kv::NodeId;
use roo_proxy::{AccessLog, CachePurge, Control};

use super::running::{Applied, Running};
use crate::config::stored::Values;
use crate::config::{Mode, SettingsSender, SettingsWatch, StorableConfig};
use crate::otlp::PreparedExport;
use crate::process::fd_limit;
use crate::task::spawn_blocking;

pub(crate) struct Switch {
    pub(crate) running: Arc<Running>,
    sender: SettingsSender,
    control: Control,
    node_id: NodeId,
    mode: Mode,
    has_committed: AtomicBool,
}

/// Settings, and all that was built for them.
pub(crate) struct Prepared {
    applied: Applied,
    proxy: roo_proxy::Settings,
    export: Option<PreparedExport>,
}

impl Switch {
    /// The watch has the node's own settings until the first commit.
    pub(crate) fn new(running: Running, control: Control, node_id: NodeId, mode: Mode) -> Arc<Self> {
        let sender = SettingsSender::new(StorableConfig::clone(&running.applied().config));
        Arc::new(Self { running: Arc::new(running), sender, control, node_id, mode, has_committed: false.into() })
    }

    pub(crate) fn watch(&self) -> &SettingsWatch {
        self.sender.watch()
    }

    /// Builds what `values` need. The node must be able to use the settings `edited`; it leaves out others that it cannot use.
    pub(crate) async fn prepare(self: &Arc<Self>, values: Values, edited: Vec<String>) -> Result<Prepared, String> {
        let switch = self.clone();
        let prepared = spawn_blocking(move || switch.build(values, &edited)).await;
        prepared.unwrap_or_else(|error| Err(error.to_string()))
    }

    fn build(&self, values: Values, edited: &[String]) -> Result<Prepared, String> {
        let applied = self.running.combine(values, edited)?;
        let export = applied.config.otlp.as_ref().map(PreparedExport::new).transpose()?;

        let proxy = self.control.prepare_settings(&proxy_config(&applied.config, &self.node_id.to_string()));
        let proxy = proxy.map_err(|error| format!("cannot start the thread of the access log: {error}"))?;
        Ok(Prepared { applied, proxy, export })
    }

    /// Returns when the proxy and the API use the settings. Background tasks may still be restarting. Call it from one task only.
    pub(crate) async fn commit(&self, Prepared { applied, proxy, export }: Prepared) {
        let is_first = !self.has_committed.swap(true, Ordering::Relaxed);
        let before = self.running.applied();
        let old = &before.config;
        let new = applied.config.clone();

        for warning in applied.warnings.iter().filter(|warning| !before.warnings.contains(warning)) {
            tracing::warn!("{warning}");
        }
        if is_first || old.limits != new.limits {
            fd_limit::warn_if_low(&new.limits, self.mode);
        }

        if is_first || old.otlp != new.otlp {
            match export {
                Some(export) => export.start(self.node_id.to_string(), &self.control),
                None => self.control.stop_exporting_spans(),
            }
        }
        roo_proxy::set_client_keepalive(new.client_keepalive);

        // The followers come first: the proxy's workers take their address lists together with the settings.
        self.running.set_applied(applied);
        self.sender.send(new.clone()).await;
        self.control.set_settings(proxy).await;

        // A cached response may have been made for a host or a user that a formerly trusted proxy has named.
        if old.trusted_proxies != new.trusted_proxies || old.admission.proxy_lists != new.admission.proxy_lists {
            self.control.purge_cache(CachePurge::default());
        }
    }
}

/// The proxy's part of the settings. Its fixed fields have their defaults.
pub(crate) fn proxy_config(settings: &StorableConfig, node_id: &str) -> roo_proxy::Config {
    roo_proxy::Config {
        access_log: settings.access_log.clone().map(|log| AccessLog { node: node_id.into(), ..log }),
        trace_context: settings.trace,
        trusted_proxies: settings.trusted_proxies.clone(),
        proxy_protocol_from: settings.proxy_protocol_from.clone(),
        default_sni: settings.default_sni.clone(),
        default_cors: settings.legacy.cors.clone().filter(|_| !settings.legacy.ignore_proxy_options),
        daily_limit: settings.legacy.daily_limit,
        limits: fd_limit::capped(&settings.limits),
        timeouts: settings.timeouts,
        memory_budget: settings.memory_budget,
        cache_bytes: settings.cache_bytes as u64,
        address_mask: settings.access_log_mask,
        request_record: settings.request_record,
        ..roo_proxy::Config::default()
    }
}
