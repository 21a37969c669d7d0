//! A site's TLS settings: client certificates, and where its own certificate comes from.

use serde_json::{Value, json};

use super::{Site, matchers};
use crate::{items, quoted, text, texts};

impl Site<'_> {
    /// The policy of a connection to this host.
    fn connection_policy(&self) -> Option<&Value> {
        let is_own = |policy: &&Value| policy["match"]["sni"].is_null() || self.is_among(&policy["match"]["sni"]);
        items(&self.server["tls_connection_policies"]).iter().find(is_own)
    }

    fn is_among(&self, names: &Value) -> bool {
        texts(names).any(|name| matchers::covers(name, &self.origin.host) != Some(false))
    }

    /// Roo's nodes choose how all certificates are obtained, so each other choice of the site is reported.
    pub(super) fn check_certificate(&self, tls_app: &Value) {
        if !self.origin.is_https {
            return;
        }

        let warn = |rest: &str| self.context.warn(self.fault("tls", rest));
        let connection = self.connection_policy().unwrap_or(&Value::Null);
        if let Some(name) = connection["default_sni"].as_str().or(connection["fallback_sni"].as_str()) {
            self.context.note(format!("each node needs --default-sni with {}", quoted(name)));
        }
        if connection.get("certificate_selection").is_some() {
            return warn("names a certificate, but Roo would order one; add it with `roo cert import`");
        }

        let is_own = |policy: &&Value| policy["subjects"].is_null() || self.is_among(&policy["subjects"]);
        let policy = items(&tls_app["automation"]["policies"]).iter().find(is_own).unwrap_or(&Value::Null);
        let issuer = &policy["issuers"][0];
        if issuer["module"] == "internal" {
            warn(
                "is `internal`, but Roo orders a public certificate unless the name is private; \
                 run Roo with --acme-directory internal, and let clients trust `roo ca root`",
            );
        } else if let Some(ca) = issuer["ca"].as_str().filter(|ca| !ca.contains("//acme-v02.api.letsencrypt.org/")) {
            warn(&format!("orders from {}, and Roo from Let's Encrypt; run Roo with --acme-directory", quoted(ca)));
        }

        if issuer["challenges"].get("dns").is_some() {
            self.context.note("each node needs --acme-dns in place of Caddy's DNS provider".into());
        }
        if policy["on_demand"] == true {
            warn(
                "is `on_demand`, but Roo gets certificates only for the hosts of routes; set `domains.ask` for others",
            );
        }
    }

    pub(super) fn client_tls(&self) -> Result<Value, String> {
        let (policies, mut tls) = (items(&self.server["tls_connection_policies"]), Value::Null);
        if policies.is_empty() || !self.origin.is_https {
            return Ok(tls);
        }
        let policy =
            self.connection_policy().ok_or_else(|| self.fault("tls", "has no policy for this host; add one"))?;
        self.check_fields(&policy["match"], "sni")?;
        let known = "match certificate_selection cipher_suites curves alpn protocol_* default_sni fallback_sni client_authentication";
        self.check_fields(policy, known)?;
        if policy["protocol_min"] == "tls1.3" {
            tls["min_version"] = "1.3".into();
        }
        let Some(auth) = policy.get("client_authentication") else { return Ok(tls) };
        self.check_fields(auth, "mode ca trusted_ca_certs trusted_ca_certs_pem_files")?;
        let inline = texts(&auth["trusted_ca_certs"]).chain(texts(&auth["ca"]["trusted_ca_certs"]));
        let inline = inline.map(|der| Ok(format!("-----BEGIN CERTIFICATE-----\n{der}\n-----END CERTIFICATE-----")));
        let paths = texts(&auth["trusted_ca_certs_pem_files"]).chain(texts(&auth["ca"]["pem_files"]));
        let cas: Result<Vec<_>, _> =
            inline.chain(paths.map(|path| self.context.files.read(&self.located(path)))).collect();
        let cas = cas.map_err(|fault| self.fault("client_auth", format!("needs its file: {fault}")))?;
        if cas.is_empty() {
            return Err(self.fault("client_auth", "has no CA; give it a `trust_pool` with a file"));
        }
        tls["ca"] = cas.join("\n").into();
        tls["optional"] = json!(matches!(text(&auth["mode"]), "request" | "verify_if_given"));
        Ok(tls)
    }
}
