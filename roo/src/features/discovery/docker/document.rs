//! The document of a route that labels ask for.

use std::cell::Cell;

use bytes::Bytes;
use roo_docker::{LabelRoute, ServiceCache, Setting, Snapshot, Target};
use roo_kv::Key;
use roo_route::fields::PerOrigin;
use roo_route::{OriginSettings, Route, RuleKey};
use serde_json::{Value, json};

use super::warnings::KnownWarnings;
use crate::features::routes::{self, Writer, certificate_keys};
use crate::store::keys;

/// Stands in for the destinations while only settings are checked.
fn any_destination(asked: &LabelRoute) -> Value {
    let scheme = if asked.scheme == "https" { "http" } else { &asked.scheme };
    json!({ "to": format!("{scheme}://service.invalid:80") })
}

/// A label that is invalid for its route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LabelError {
    pub(super) label: String,
    pub(super) message: String,
}

impl LabelError {
    fn new(label: &str, message: impl ToString) -> Self {
        Self { label: label.to_owned(), message: message.to_string() }
    }
}

/// The regular expressions of all rules of a service. Every node compiles them for each rule.
const REGEX_BYTES_MAX: usize = 256 << 20;

/// A rule, or the labels that make it invalid.
type Built = Result<(RuleKey, Route), Vec<LabelError>>;

/// The rules that were last built for each service, and the warnings about them.
#[derive(Default)]
pub(super) struct BuiltRules {
    pub(super) by_service: ServiceCache<BuiltService>,
    pub(super) warnings: KnownWarnings,
}

#[cfg(test)]
impl BuiltRules {
    pub(super) fn misses(&self) -> usize {
        self.by_service.misses()
    }
}

/// The input and the result of [`RuleBuilder::build_all`].
pub(super) struct BuiltService {
    source: String,
    asked: Vec<LabelRoute>,
    rules: Vec<Built>,
    spent: usize,
}

/// Builds the rules of one service.
pub(super) struct RuleBuilder<'a> {
    /// The kind of source, and the service.
    source: String,
    service: &'a str,
    /// What regular expressions have cost so far, including the attempts that failed.
    spent: Cell<usize>,
}

impl<'a> RuleBuilder<'a> {
    pub(super) fn new(source: &str, service: &'a str) -> Self {
        Self { source: format!("{source}{service}"), service, spent: Cell::new(0) }
    }

    /// Whether the service has exceeded its limit, so that no further rule is built.
    pub(super) fn is_exhausted(&self) -> bool {
        self.spent.get() > REGEX_BYTES_MAX
    }

    /// Builds all rules of the service, unless `known` has them for the same labels. Call it first.
    pub(super) fn build_all(&self, asked: &[LabelRoute], known: &mut BuiltRules) -> Vec<Built> {
        let is_current = |built: &BuiltService| built.source == self.source && built.asked == asked;
        let build = || {
            let rules = asked.iter().map(|asked| self.build(asked)).collect();
            BuiltService { source: self.source.clone(), asked: asked.to_vec(), rules, spent: self.spent.get() }
        };

        let built = known.by_service.get(self.service, is_current, build);
        self.spent.set(built.spent);
        built.rules.clone()
    }

    /// Builds the rule that labels declare. Settings of its origin are left to [`super::origin_tls`] unless it is the root rule.
    ///
    /// # Errors
    /// The invalid labels, with the proxy's error messages.
    fn build(&self, asked: &LabelRoute) -> Built {
        let rule: RuleKey = rule(asked).parse().map_err(|error| vec![LabelError::new(&asked.label, error)])?;
        if let Some(setting) = asked.settings.iter().find(|one| one.asks_for_certificates() && asked.scheme == "http") {
            return Err(vec![LabelError::new(
                &setting.label,
                "`client_tls` is for https origins: http has no TLS handshake",
            )]);
        }
        let mut document = json!({ "source": self.source });
        let to: Vec<Value> = asked.to.iter().filter(|target| target.url != Target::NONE).map(destination).collect();
        if !to.is_empty() {
            document["to"] = to.into();
        }
        let mut route = self.parse(&document, &asked.settings).map_err(|message| {
            let faults = if self.is_exhausted() { Vec::new() } else { self.refused_settings(asked) };
            if faults.is_empty() { vec![LabelError::new(&asked.to_label, message)] } else { faults }
        })?;
        if asked.scheme == "http" {
            // One group of labels may be for both schemes.
            route.remove_origin_settings(|field| field.per_origin() == Some(PerOrigin::Handshake));
        }
        let mut checked = route.clone();
        checked.remove_origin_settings(|_| !rule.is_root());
        match routes::prepare(Writer::Labels, &rule, checked) {
            Ok(_) => Ok((rule, route)),
            Err(error) => Err(vec![LabelError::new(&asked.label, error)]),
        }
    }

    /// Finds the settings at fault. Fields of one object may need each other, so those that fail alone are tried together.
    fn refused_settings(&self, asked: &LabelRoute) -> Vec<LabelError> {
        let (base, settings) = (any_destination(asked), &asked.settings);
        let (mut valid, mut failed): (Vec<&Setting>, Vec<&Setting>) = (Vec::new(), Vec::new());
        for setting in settings {
            let is_valid = self.parse(&base, valid.iter().copied().chain([setting])).is_ok();
            if is_valid { valid.push(setting) } else { failed.push(setting) }
        }
        let object = |setting: &Setting| setting.field.split('.').next().map(str::to_owned);
        let refuse = |group: &[&Setting]| {
            let message = self.parse(&base, valid.iter().chain(group).copied()).err()?;
            let is_named = |setting: &&&Setting| message.contains(&setting.field);
            let named = group.iter().rev().filter(is_named).max_by_key(|setting| setting.field.len());
            Some(LabelError::new(&named.or(group.first())?.label, &message))
        };
        failed.chunk_by(|a, b| object(a) == object(b)).filter_map(refuse).collect()
    }

    /// A rule that answers 503 in the place of one whose labels are invalid. It keeps the conditions that are `asked` for if they
    /// are valid, and the settings of its origin if it is the root rule: those of valid labels, or else the stored ones.
    pub(super) fn closed(&self, rule: &RuleKey, asked: Option<&LabelRoute>, stored: Option<&Route>) -> Route {
        let reason = format!("the labels of {} are invalid or incomplete; `roo status` names them", self.service);
        let settings = |objects: &[&str]| {
            let all = asked.iter().flat_map(|asked| &asked.settings);
            let wanted = all.filter(|setting| objects.contains(&setting.field.split('.').next().unwrap_or_default()));
            self.parse(&json!({ "closed": reason }), wanted).ok()
        };

        let mut route = settings(&["match", "priority", "weight"]).unwrap_or_else(|| Route::closed(reason.clone()));
        route.source = Some(self.source.clone());

        if rule.is_root() {
            let has_tls = asked.is_some_and(|asked| asked.scheme == "https");
            let mut kept = stored.map(Route::origin_settings).unwrap_or_default();
            for field in OriginSettings::all_fields() {
                let applies = has_tls || field.per_origin() != Some(PerOrigin::Handshake);
                // Labels without the CA may have misspelled it.
                let keeps_protection = |labelled: &Route| !field.protects() || labelled.client_tls.ca.is_some();
                let labelled = settings(&[field.name()]).filter(keeps_protection).map(|own| own.origin_settings());
                if let Some(own) = labelled.filter(|own| applies && own.has(field)) {
                    kept.copy_from(&own, field);
                }
            }
            route.set_origin_settings(&kept);
        }
        route
    }

    /// Whether a stored route differs from what is `asked` for in its destinations at most.
    pub(super) fn has_settings_of(&self, stored: &Route, asked: &LabelRoute) -> bool {
        self.parse(&any_destination(asked), &asked.settings).is_ok_and(|mut wanted| {
            (wanted.to, wanted.source) = (stored.to.clone(), stored.source.clone());
            wanted == *stored
        })
    }

    /// The route of the document `base` with these settings.
    fn parse<'s>(&self, base: &Value, settings: impl IntoIterator<Item = &'s Setting>) -> Result<Route, String> {
        if self.is_exhausted() {
            return Err(format!(
                "the rules of the service need more than {} MiB together, so this one is closed: use fewer hosts or regular \
                 expressions",
                REGEX_BYTES_MAX >> 20
            ));
        }
        let mut document = base.clone();
        for setting in settings {
            setting.write_to(&mut document)?;
        }
        let text = document.to_string();
        let (route, regex_bytes) = Route::parse_measured(text.as_bytes());
        self.spent.set(self.spent.get() + regex_bytes + text.len());
        let route = route.map_err(|error| error.to_string())?;
        certificate_keys(&route).map(|_| route)
    }
}

/// The rule as a key has it: `shop.example:8443:https`, `shop.example:https/api/`.
pub(crate) fn rule(asked: &LabelRoute) -> String {
    asked.key()
}

/// The key of the rule. `None`: it is no rule.
pub(super) fn key(asked: &LabelRoute) -> Option<Key> {
    rule(asked).parse().ok().map(|rule| keys::rule(&rule))
}

/// The keys of the rules that labels ask for, valid or not.
pub(super) fn asked_keys(snapshot: &Snapshot) -> impl Iterator<Item = Key> {
    snapshot.services.iter().flat_map(|service| service.routes.iter().chain(&service.faulty)).filter_map(key)
}

/// A stored route without the private key in its CA field; `None` if it holds no key.
pub(super) fn without_private_key(stored: &[u8]) -> Option<Bytes> {
    let has_key = String::from_utf8_lossy(stored).contains("PRIVATE KEY");
    has_key.then(|| Route::parse(stored).ok()).flatten().map(|route| route.to_json().into())
}

fn destination(target: &Target) -> Value {
    match target.weight {
        None => target.url.as_str().into(),
        Some(weight) => json!({ "url": target.url, "weight": weight }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::SOURCE_PREFIX;
    use super::*;
    use roo_docker::{Description, read_labels};

    fn built(labels: &[(&str, &str)]) -> Result<(RuleKey, Route), Vec<LabelError>> {
        let labels = labels.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect();
        let service = Description { name: "shop_web".to_owned(), service_labels: labels, ..Description::default() };
        let (services, problems) = read_labels(vec![service]);
        assert_eq!(problems, []);
        RuleBuilder::new(SOURCE_PREFIX, "shop_web").build(&services[0].routes[0])
    }

    #[test]
    fn files_and_fixed_responses_need_no_port() {
        for (label, expected) in [
            (("roo.to", "site:docs"), r#""to":["site:docs"]"#),
            (("roo.to", "file:/srv/www"), r#""to":["file:/srv/www"]"#),
            (("roo.respond", "a, b"), r#""respond":{"body":"a, b","status":200}"#),
            (("roo.respond.status", "410"), r#""respond":{"status":410}"#),
        ] {
            let (_, route) = built(&[("roo.host", "shop.example"), label]).expect("a route");
            assert!(route.to.upstreams().is_empty() && route.to_json().contains(expected), "{}", route.to_json());
        }
    }

    #[test]
    fn every_label_of_a_route_reaches_its_document() {
        let made = rcgen::generate_simple_self_signed(vec!["clients.example".to_owned()]).expect("a certificate");
        let ca = made.cert.pem().trim_end().to_owned();
        let built = built(&[
            ("roo.host", "shop.example:8443"),
            ("roo.to", "http://tasks.shop_web:80 90, https://tasks.shop_next:443/base 10"),
            ("roo.balance", "least-requests"),
            ("roo.ejection.failures", "3"),
            ("roo.ejection.backoff", "1s"),
            ("roo.ejection.backoff-max", "30s"),
            ("roo.ejection.percent-max", "100"),
            ("roo.timeout.body", "10m"),
            ("roo.timeout.connect", "500ms"),
            ("roo.timeout.idle", "1m30s"),
            ("roo.request-id", "keep"),
            ("roo.timeout.replacement", "1m"),
            ("roo.timeout.response", "5m"),
            ("roo.timeout.tunnel", "12h"),
            ("roo.allow-addresses", "169.254.0.0/16, fe80::1"),
            ("roo.send-proxy", "v2"),
            ("roo.protocol", "h2"),
            ("roo.tls.server-name", "inner.example"),
            ("roo.tls.client-certificate", "shop"),
            ("roo.tls.insecure", "true"),
            ("roo.client-tls.min-version", "1.3"),
            ("roo.client-tls.ca", &ca),
            ("roo.client-tls.optional", "true"),
            ("roo.certificate-key", "p256+rsa2048"),
        ])
        .expect("a route");
        let wanted = r#"{"to":[{"url":"http://tasks.shop_web:80","weight":90},{"url":"https://tasks.shop_next:443/base","weight":10}],
                 "balance":"least-requests","ejection":{"failures":3,"backoff":"1s","backoff_max":"30s","percent_max":100},
                 "connect_timeout":"500ms","replacement_timeout":"1m","response_timeout":"5m","body_timeout":"10m","tunnel_timeout":"12h","allow_addresses":["169.254.0.0/16","fe80::1"],
                 "idle_timeout":"90s","request_id":"keep","send_proxy":"v2","protocol":"h2",
                 "tls":{"server_name":"inner.example","client_certificate":"shop","insecure":true},
                 "client_tls":{"min_version":"1.3","ca":CA,"optional":true},"certificate_key":"p256+rsa2048","source":"docker:shop_web"}"#;
        let wanted = Route::parse(wanted.replace("CA", &json!(ca).to_string()).as_bytes());
        assert_eq!(Ok(built.1), wanted);
        assert_eq!(built.0.to_string(), "shop.example:8443:https");
    }

    #[test]
    fn a_standby_is_written_like_the_destinations_of_its_route() {
        let http =
            [("roo.host", "shop.example"), ("roo.port", "80"), ("roo.standby", "http://a:81 90, http://b:82 10")];
        let tcp = [("roo.tcp.port", "5432"), ("roo.tcp.target-port", "5433"), ("roo.tcp.standby", "replica:5432")];
        for (labels, expected) in [
            (http, r#""standby":[{"url":"http://a:81","weight":90},{"url":"http://b:82","weight":10}]"#),
            (tcp, r#""standby":["tcp://replica:5432"]"#),
        ] {
            let (_, route) = built(&labels).expect("a route");
            assert!(route.to_json().contains(expected), "{}", route.to_json());
        }
    }

    #[test]
    fn every_policy_label_reaches_its_document() {
        let common = r#"roo.host=shop.example roo.port=80 roo.path=/api roo.priority=-5 roo.weight=10 roo.policies=a,b
            roo.match={"not":{"methods":["PUT"]}} roo.match.prefix=/api/v roo.match.methods=GET,POST roo.match.clients=10.0.0.0/8
            roo.match.headers.X-Beta=1 roo.match.query.v=2 roo.path.strip=true roo.path.strip.location=true roo.path.strip.cookie-path=true
            roo.headers.request.set.Host=inner roo.headers.request.set.X-A=a roo.headers.request.add.X-B=b roo.headers.request.remove=X-C
            roo.headers.response.set.X-D=d roo.headers.response.add.X-E=e roo.headers.response.remove=Server
            roo.hsts=true roo.hsts.max-age=365d roo.hsts.include-subdomains=true roo.hsts.preload=true
            roo.cors.origins=https://a.example roo.cors.methods=GET roo.cors.headers=X-A roo.cors.expose-headers=X-D roo.cors.credentials=true
            roo.cors.max-age=1h roo.clients.allow=10.0.0.0/8 roo.clients.deny=10.0.0.1 roo.auth.basic=a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=
            roo.auth.realm=Shop roo.auth.forward=http://auth:80/v roo.auth.forward.copy-headers=X-User roo.auth.forward.timeout=3s
            roo.auth.jwt.issuer=i roo.auth.jwt.audience=a roo.auth.jwt.claims-to-headers.a.b=X-Sub roo.limit.in-flight=9 roo.limit.body=10MB
            roo.compress=true roo.slow-start=30s roo.health.interval=5s roo.health.timeout=1s roo.health.rise=2 roo.health.fall=3
            roo.health.port=81 roo.error-pages=http://errors:80/{status} roo.error-pages.status=404,500-599"#;
        let variants = [
            (
                "roo.match.regex=^/api/v1 roo.rewrite.from=^/a roo.rewrite.to=/b roo.redirect=/c roo.redirect.from=^/d roo.redirect.status=308
                roo.auth.jwt.jwks-url=https://a.example/keys roo.auth.jwt.algorithms=RS256 roo.limit=100/m roo.limit.burst=5 roo.limit.by=user
                roo.limit.scope=cluster roo.sticky=true roo.sticky.cookie=s roo.sticky.max-age=1h roo.health.path=/up roo.health.status=200
                roo.health.host=inner roo.maintenance=true roo.maintenance.message=Soon roo.maintenance.retry-after=1m roo.maintenance.hold=5s
                roo.maintenance.allow-clients=10.0.0.2",
                json!({
                    "/match/regex": "^/api/v1", "/auth/jwt/jwks_url": "https://a.example/keys", "/sticky/cookie": "s",
                    "/maintenance/message": "Soon", "/match/headers/x-beta": "1", "/auth/jwt/claims_to_headers/a.b": "x-sub",
                }),
            ),
            (
                r#"roo.match.exact=/api/v1 roo.rewrite=[{"from":"a","to":"b"},{"from":"c","to":"d"}] roo.limit=[{"rate":"1/s"},{"rate":"9/m"}]
                roo.redirect=[{"from":"^/e","to":"/f"},{"from":"^/g","to":"/h"}] roo.auth.jwt.key=0123456789abcdef0123456789abcdef
                roo.auth.jwt.algorithms=HS256 roo.balance=hash roo.hash-by=path roo.health.grpc=true roo.maintenance=false
                roo.maintenance.message=Soon"#,
                json!({ "/rewrite/1/from": "c", "/redirect/1/to": "/h", "/hash_by": "path", "/maintenance": false, "/priority": -5 }),
            ),
        ];
        for (more, expected) in variants {
            let words = common.split_whitespace().chain(more.split_whitespace());
            let labels: Vec<(&str, &str)> = words.filter_map(|word| word.split_once('=')).collect();
            let (rule, route) = built(&labels).expect("a route");
            assert_eq!(rule.to_string(), "shop.example:https/api/;shop_web");
            let document: Value = serde_json::from_str(&route.to_json().to_lowercase()).expect("JSON");
            for (pointer, value) in expected.as_object().expect("an object") {
                let found = document.pointer(pointer).unwrap_or(&Value::Null);
                assert_eq!(found.to_string(), value.to_string().to_lowercase(), "{pointer} in {document}");
            }
        }
    }

    #[test]
    fn a_stored_private_key_is_removed_and_the_route_stays_the_same() {
        let made = rcgen::generate_simple_self_signed(vec!["clients.example".to_owned()]).expect("a certificate");
        let ca = made.signing_key.serialize_pem() + &made.cert.pem();
        let stored = json!({ "to": ["http://web:80"], "source": "docker:web", "client_tls": { "ca": ca } }).to_string();
        let cleaned = without_private_key(stored.as_bytes()).expect("it holds a key");
        assert_eq!(without_private_key(&cleaned), None);
        assert_eq!(Route::parse_new(&cleaned), Route::parse(stored.as_bytes()));
    }

    #[test]
    fn each_label_that_the_proxy_refuses_is_named() {
        let faults = built(&[
            ("roo.host", "shop.example"),
            ("roo.port", "80"),
            ("roo.balance", "random"),
            ("roo.protocol", "h2"),
            ("roo.timeout.response", "soon"),
            ("roo.client-tls.optional", "true"),
            ("roo.client-tls.ca", "no PEM"),
            ("roo.certificate-key", "dsa"),
            ("roo.rewrite.from", "("),
            ("roo.rewrite.to", "/b"),
            ("roo.limit", "1/s"),
            ("roo.limit.by", "moon"),
        ])
        .expect_err("six labels are wrong");
        let labels: Vec<&str> = faults.iter().map(|fault| fault.label.as_str()).collect();
        assert_eq!(
            labels,
            [
                "roo.balance",
                "roo.timeout.response",
                "roo.client-tls.ca",
                "roo.certificate-key",
                "roo.rewrite.from",
                "roo.limit.by"
            ],
            "{faults:?}"
        );
        assert!(faults[0].message.contains("least-requests") && faults[1].message.contains("500ms"), "{faults:?}");

        let by_http = [("roo.host", "shop.example"), ("roo.port", "80"), ("roo.origin.scheme", "http")];
        let faults = built(&[&by_http[..], &[("roo.client-tls.ca", "a CA")]].concat()).expect_err("no handshake");
        assert_eq!((faults.len(), faults[0].label.as_str()), (1, "roo.client-tls.ca"));

        let faults = built(&[("roo.host", "shop.example"), ("roo.to", "ftp://x")]).expect_err("no destination");
        assert_eq!(faults[0].label, "roo.to");
    }
}
