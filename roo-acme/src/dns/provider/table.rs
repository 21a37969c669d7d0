//! The built-in DNS providers. Their names and variables are those of lego and Traefik.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dns_update::DnsUpdater as Updater;
use dns_update::providers::azuredns::{AzureDnsConfig, AzureEnvironment};
use dns_update::providers::bluecatv2::BluecatV2Config;
use dns_update::providers::infoblox::InfobloxConfig;
use dns_update::providers::lightsail::LightsailConfig;
use dns_update::providers::oraclecloud::OracleCloudConfig;
use dns_update::providers::volcengine::VolcengineConfig;
use dns_update::providers::yandexcloud::YandexCloudConfig;

use super::Client;
use super::autodns::AutoDns;
use super::gcloud::Gcloud;
use super::hetzner::Hetzner;
use super::namecheap::Namecheap;
use super::ovh::Ovh;
use super::powerdns::PowerDns;
use super::route53::Route53;
use super::sigv4::AwsKeys;
use super::variables::{Values, Variable, plain, secret, token};

type Built = Result<Client, String>;

/// A provider.
pub(super) struct Row {
    pub(super) name: &'static str,
    /// The TTL of a new record in seconds. Many APIs refuse a lower one.
    pub(super) ttl: u32,
    pub(super) variables: &'static [Variable],
    /// Takes the values in the order of `variables`. Sends no request.
    pub(super) build: fn(&Values) -> Built,
    /// Which credentials work, if lego takes others too.
    pub(super) advice: &'static str,
}

const fn row(name: &'static str, ttl: u32, variables: &'static [Variable], build: fn(&Values) -> Built) -> Row {
    Row { name, ttl, variables, build, advice: "" }
}

impl Row {
    const fn advice(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }
}

const AWS_KEY_ID: Variable = token("AWS_ACCESS_KEY_ID");
const AWS_SECRET: Variable = token("AWS_SECRET_ACCESS_KEY");
const AWS_SESSION: Variable = token("AWS_SESSION_TOKEN").optional();
const AWS_ADVICE: &str = "Use an access key; IAM roles, profiles and credentials files are not supported";

/// Propagation timeouts in minutes, where two are not enough. None is shorter than the default that lego documents.
#[rustfmt::skip]
pub(super) const SLOW_PROVIDERS: &[(u64, &[&str])] = &[
    (6, &["cloudns", "desec", "domeneshop", "dynu", "gcloud", "gcore", "hurricane", "inwx", "simply", "volcengine", "zoneee"]),
    (10, &["porkbun", "transip"]),
    (20, &["gandiv5", "glesys", "ionos", "linode", "namedotcom", "namesilo", "netcup"]),
    (60, &["dreamhost", "namecheap"]),
];

/// These accept a TTL of 30 s, which address records get in place of the row's.
pub(super) const SHORT_TTL_PROVIDERS: &[&str] = &["azuredns", "digitalocean", "gcloud", "ns1", "pdns", "route53"];

/// Providers of lego whose clients in `dns-update` 0.6.1 do not work, each with the reason that a user gets.
pub(super) const UNSUPPORTED: &[(&str, &str)] = &[
    ("constellix", "cannot create a record"),
    ("easydns", "cannot read a zone"),
    ("edgedns", "signs its requests wrongly"),
    ("hostingde", "cannot renew a certificate"),
    ("joker", "can delete the whole zone after an error page"),
    ("ultradns", "cannot create a record"),
];

/// Sorted by name.
#[rustfmt::skip]
pub(super) const PROVIDERS: &[Row] = &[
    row("alidns", 600, &[token("ALICLOUD_ACCESS_KEY"), token("ALICLOUD_SECRET_KEY"), plain("ALICLOUD_REGION_ID").optional(), token("ALICLOUD_SECURITY_TOKEN").optional(), plain("ALICLOUD_LINE").optional()],
        |v| library(Updater::new_alidns(v.at(0), v.at(1), v.get(2), v.get(3), v.get(4), None)))
        .advice("Use an access key; RAM roles are not supported"),
    row("arvancloud", 600, &[secret("ARVANCLOUD_API_KEY")], |v| library(Updater::new_arvancloud(v.at(0), None))),
    row("autodns", 600, &[plain("AUTODNS_API_USER"), secret("AUTODNS_API_PASSWORD"), plain("AUTODNS_CONTEXT").optional()],
        |v| AutoDns::new(&v.at(0), &v.at(1), v.number(2)?).map(Client::AutoDns)),
    row("azuredns", 60, &[plain("AZURE_TENANT_ID"), plain("AZURE_CLIENT_ID"), token("AZURE_CLIENT_SECRET"), plain("AZURE_SUBSCRIPTION_ID"), plain("AZURE_RESOURCE_GROUP"), plain("AZURE_ENVIRONMENT").optional()], azuredns)
        .advice("Use a client secret; certificates and managed identities are not supported"),
    row("baiducloud", 300, &[token("BAIDUCLOUD_ACCESS_KEY_ID"), token("BAIDUCLOUD_SECRET_ACCESS_KEY")], |v| library(Updater::new_baiducloud(v.at(0), v.at(1), None))),
    row("bluecatv2", 120, &[plain("BLUECATV2_SERVER_URL"), plain("BLUECATV2_USERNAME"), secret("BLUECATV2_PASSWORD"), plain("BLUECATV2_CONFIG_NAME"), plain("BLUECATV2_VIEW_NAME"), plain("BLUECATV2_SKIP_DEPLOY").optional()],
        |v| library(Updater::new_bluecatv2(BluecatV2Config { server_url: v.url(0)?, username: v.at(1), password: v.at(2), config_name: v.at(3), view_name: v.at(4), skip_deploy: v.flag(5)?, request_timeout: None }))),
    row("bunny", 60, &[token("BUNNY_API_KEY")], |v| library(Updater::new_bunny(v.at(0), None))),
    row("cloudflare", 60, &[token("CF_DNS_API_TOKEN").or("CLOUDFLARE_DNS_API_TOKEN")], |v| library(Updater::new_cloudflare(v.at(0), None)))
        .advice("Use an API token with Zone:Read and DNS:Edit; the global key (CF_API_KEY) is not supported"),
    row("cloudns", 60, &[secret("CLOUDNS_AUTH_PASSWORD"), plain("CLOUDNS_AUTH_ID").optional(), plain("CLOUDNS_SUB_AUTH_ID").optional()],
        |v| v.either(1, 2).and_then(|()| library(Updater::new_cloudns(v.get(1), v.get(2), v.at(0), None))))
        .advice("Set one of the two IDs"),
    row("cpanel", 300, &[plain("CPANEL_BASE_URL"), plain("CPANEL_USERNAME"), token("CPANEL_TOKEN")], |v| library(Updater::new_cpanel(v.url(0)?, v.at(1), v.at(2), None)))
        .advice("Use a cPanel token; WHM is not supported"),
    row("ddnss", 120, &[token("DDNSS_KEY")], |v| one_value(Updater::new_ddnss(v.at(0), None))),
    row("desec", 60, &[token("DESEC_TOKEN")], |v| library(Updater::new_desec(v.at(0), None)))
        .advice("Use a token that may write the domain's TXT records"),
    row("digitalocean", 60, &[token("DO_AUTH_TOKEN")], |v| library(Updater::new_digitalocean(v.at(0), None)))
        .advice("Use a token that may read, create and delete domain records"),
    row("dnsimple", 120, &[token("DNSIMPLE_OAUTH_TOKEN"), plain("DNSIMPLE_ACCOUNT_ID")], |v| library(Updater::new_dnsimple(v.at(0), v.at(1), None)))
        .advice("Unlike lego, Roo needs the account's ID"),
    row("dnsmadeeasy", 120, &[token("DNSMADEEASY_API_KEY"), token("DNSMADEEASY_API_SECRET")], |v| library(Updater::new_dnsmadeeasy(v.at(0), v.at(1), None))),
    row("domeneshop", 300, &[token("DOMENESHOP_API_TOKEN"), token("DOMENESHOP_API_SECRET")], |v| library(Updater::new_domeneshop(v.at(0), v.at(1), None))),
    row("dreamhost", 300, &[token("DREAMHOST_API_KEY")], |v| library(Updater::new_dreamhost(v.at(0), None))),
    row("duckdns", 60, &[token("DUCKDNS_TOKEN")], |v| one_value(Updater::new_duckdns(v.at(0), None))),
    row("dynu", 300, &[token("DYNU_API_KEY")], |v| library(Updater::new_dynu(v.at(0), None))),
    row("exoscale", 120, &[token("EXOSCALE_API_KEY"), token("EXOSCALE_API_SECRET")], |v| library(Updater::new_exoscale(v.at(0), v.at(1), None))),
    row("freemyip", 3600, &[token("FREEMYIP_TOKEN")], |v| one_value(Updater::new_freemyip(v.at(0), None))),
    row("gandiv5", 300, &[token("GANDIV5_PERSONAL_ACCESS_TOKEN")], |v| library(Updater::new_gandiv5(v.at(0), None)))
        .advice("The old GANDIV5_API_KEY is not supported"),
    row("gcloud", 120, &[secret("GCE_SERVICE_ACCOUNT"), plain("GCE_PROJECT").optional(), plain("GCE_ZONE_ID").optional()], gcloud)
        .advice("Use a service account's JSON key; default credentials and impersonation are not supported"),
    row("gcore", 120, &[token("GCORE_PERMANENT_API_TOKEN")], |v| library(Updater::new_gcore(v.at(0), None))),
    row("glesys", 60, &[plain("GLESYS_API_USER"), token("GLESYS_API_KEY")], |v| library(Updater::new_glesys(v.at(0), v.at(1), None))),
    row("godaddy", 600, &[token("GODADDY_API_KEY"), token("GODADDY_API_SECRET")], |v| library(Updater::new_godaddy(v.at(0), v.at(1), None)))
        .advice("Use a key with its secret; the newer tokens are not supported"),
    row("hetzner", 60, &[token("HETZNER_API_TOKEN")], |v| Ok(Client::Hetzner(Hetzner::new(&v.at(0)))))
        .advice("Use a read and write token of the Cloud API; the old HETZNER_API_KEY is not supported"),
    row("hostinger", 120, &[token("HOSTINGER_API_TOKEN")], |v| library(Updater::new_hostinger(v.at(0), None))),
    row("huaweicloud", 300, &[token("HUAWEICLOUD_ACCESS_KEY_ID"), token("HUAWEICLOUD_SECRET_ACCESS_KEY"), plain("HUAWEICLOUD_REGION")], |v| library(Updater::new_huaweicloud(v.at(0), v.at(1), v.at(2), None))),
    row("hurricane", 300, &[secret("HURRICANE_TOKENS")], hurricane)
        .advice("Write NAME:TOKEN pairs, separated by commas"),
    row("ibmcloud", 120, &[plain("SOFTLAYER_USERNAME"), token("SOFTLAYER_API_KEY")], |v| library(Updater::new_ibmcloud(v.at(0), v.at(1), None))),
    row("infoblox", 120, &[plain("INFOBLOX_HOST"), plain("INFOBLOX_USERNAME"), secret("INFOBLOX_PASSWORD"), plain("INFOBLOX_PORT").optional(), plain("INFOBLOX_WAPI_VERSION").optional(), plain("INFOBLOX_DNS_VIEW").optional()],
        |v| library(Updater::new_infoblox(InfobloxConfig { host: v.at(0), username: v.at(1), password: v.at(2), port: v.get(3), wapi_version: v.get(4), dns_view: v.get(5), request_timeout: None }))),
    row("infomaniak", 300, &[token("INFOMANIAK_ACCESS_TOKEN")], |v| library(Updater::new_infomaniak(v.at(0), None))),
    row("inwx", 300, &[plain("INWX_USERNAME"), secret("INWX_PASSWORD"), plain("INWX_SANDBOX").optional()], |v| library(Updater::new_inwx(v.at(0), v.at(1), v.flag(2)?, None)))
        .advice("Two-factor authentication is not supported"),
    row("ionos", 300, &[token("IONOS_API_KEY")], |v| library(Updater::new_ionos(v.at(0), None))),
    row("ipv64", 60, &[token("IPV64_API_KEY")], |v| library(Updater::new_ipv64(v.at(0), None))),
    row("lightsail", 60, &[AWS_KEY_ID, AWS_SECRET, plain("LIGHTSAIL_REGION").optional(), plain("DNS_ZONE").optional()],
        |v| library(Updater::new_lightsail(LightsailConfig { access_key_id: v.at(0), secret_access_key: v.at(1), session_token: None, region: v.get(2), domain: v.get(3), request_timeout: None })))
        .advice("Use a permanent access key; session tokens, IAM roles and profiles are not supported"),
    row("linode", 300, &[token("LINODE_TOKEN")], |v| library(Updater::new_linode(v.at(0), None))),
    row("luadns", 300, &[plain("LUADNS_API_USERNAME"), token("LUADNS_API_TOKEN")], |v| library(Updater::new_luadns(v.at(0), v.at(1), None))),
    row("mythicbeasts", 120, &[plain("MYTHICBEASTS_USERNAME"), secret("MYTHICBEASTS_PASSWORD")], |v| library(Updater::new_mythicbeasts(v.at(0), v.at(1), None))),
    row("namecheap", 120, &[plain("NAMECHEAP_API_USER"), token("NAMECHEAP_API_KEY"), plain("NAMECHEAP_CLIENT_IP")], |v| Ok(Client::Namecheap(Namecheap::new(v.at(0), v.at(1), v.at(2)))))
        .advice("Unlike lego, Roo needs the public IPv4 address that the account allows"),
    row("namedotcom", 300, &[plain("NAMECOM_USERNAME"), token("NAMECOM_API_TOKEN")], |v| library(Updater::new_namedotcom(v.at(0), v.at(1), None))),
    row("namesilo", 3600, &[token("NAMESILO_API_KEY")], |v| library(Updater::new_namesilo(v.at(0), None))),
    row("netcup", 300, &[plain("NETCUP_CUSTOMER_NUMBER"), token("NETCUP_API_KEY"), secret("NETCUP_API_PASSWORD")], |v| library(Updater::new_netcup(v.at(0), v.at(1), v.at(2), None)))
        .advice("The zone must have a record already; the API for domains from August 2026 on is not supported"),
    row("netlify", 300, &[token("NETLIFY_TOKEN")], |v| library(Updater::new_netlify(v.at(0), None))),
    row("nifcloud", 120, &[token("NIFCLOUD_ACCESS_KEY_ID"), token("NIFCLOUD_SECRET_ACCESS_KEY")], |v| library(Updater::new_nifcloud(v.at(0), v.at(1), None))),
    row("ns1", 120, &[token("NS1_API_KEY")], |v| library(Updater::new_ns1(v.at(0), None))),
    row("oraclecloud", 120, &[plain("OCI_TENANCY_OCID"), plain("OCI_USER_OCID"), plain("OCI_FINGERPRINT").or("OCI_PUBKEY_FINGERPRINT"), secret("OCI_PRIVATE_KEY").or("OCI_PRIVKEY"), plain("OCI_REGION"), plain("OCI_COMPARTMENT_OCID")],
        |v| library(Updater::new_oraclecloud(OracleCloudConfig { tenancy_ocid: v.at(0), user_ocid: v.at(1), fingerprint: v.at(2), private_key_pem: pem(v.at(3)), private_key_password: None, region: v.at(4), compartment_ocid: v.at(5), request_timeout: None })))
        .advice("Use an API key without a passphrase; instance principals are not supported"),
    row("ovh", 60, &[token("OVH_APPLICATION_KEY"), token("OVH_APPLICATION_SECRET"), token("OVH_CONSUMER_KEY"), plain("OVH_ENDPOINT")], |v| Ovh::new(v.at(0), v.at(1), v.at(2), &v.at(3)).map(Client::Ovh))
        .advice("Use an application key; OAuth2 (OVH_CLIENT_ID) and OVH_ACCESS_TOKEN are not supported"),
    row("pdns", 120, &[plain("PDNS_API_URL"), secret("PDNS_API_KEY"), plain("PDNS_SERVER_NAME").optional()], pdns),
    row("plesk", 300, &[plain("PLESK_SERVER_BASE_URL"), token("PLESK_API_KEY")], |v| library(Updater::new_plesk(v.url(0)?, v.at(1), None)))
        .advice("Unlike lego, Roo needs a key of the REST API, not a user and password"),
    row("porkbun", 600, &[token("PORKBUN_API_KEY"), token("PORKBUN_SECRET_API_KEY")], |v| library(Updater::new_porkbun(v.at(0), v.at(1), None))),
    row("route53", 60, &[AWS_KEY_ID, AWS_SECRET, AWS_SESSION, plain("AWS_ENDPOINT_URL_ROUTE_53").optional(), plain("AWS_HOSTED_ZONE_ID").optional()],
        |v| Route53::new(AwsKeys { id: v.at(0), secret: v.at(1), session_token: v.get(2) }, v.get(3).as_deref(), v.get(4).as_deref()).map(Client::Route53))
        .advice(AWS_ADVICE),
    row("safedns", 120, &[token("SAFEDNS_AUTH_TOKEN")], |v| library(Updater::new_safedns(v.at(0), None))),
    row("scaleway", 60, &[token("SCW_SECRET_KEY").or("SCALEWAY_API_TOKEN")], |v| library(Updater::new_scaleway(v.at(0), None))),
    row("selectelv2", 60, &[plain("SELECTELV2_USERNAME"), secret("SELECTELV2_PASSWORD"), plain("SELECTELV2_ACCOUNT_ID"), plain("SELECTELV2_PROJECT_ID")], |v| library(Updater::new_selectel(v.at(0), v.at(1), v.at(2), v.at(3), None))),
    row("simply", 120, &[plain("SIMPLY_ACCOUNT_NAME"), token("SIMPLY_API_KEY")], |v| library(Updater::new_simplycom(v.at(0), v.at(1), None))),
    row("spaceship", 120, &[token("SPACESHIP_API_KEY"), token("SPACESHIP_API_SECRET")], |v| library(Updater::new_spaceship(v.at(0), v.at(1), None))),
    row("tencentcloud", 600, &[token("TENCENTCLOUD_SECRET_ID"), token("TENCENTCLOUD_SECRET_KEY"), plain("TENCENTCLOUD_REGION").optional(), token("TENCENTCLOUD_SESSION_TOKEN").optional()],
        |v| library(Updater::new_tencentcloud(v.at(0), v.at(1), v.get(2), v.get(3), None))),
    row("transip", 60, &[plain("TRANSIP_ACCOUNT_NAME"), secret("TRANSIP_PRIVATE_KEY")], |v| library(Updater::new_transip(v.at(0), pem(v.at(1)), true, None))),
    row("vercel", 60, &[token("VERCEL_API_TOKEN"), plain("VERCEL_TEAM_ID").optional()], |v| library(Updater::new_vercel(v.at(0), v.get(1), None))),
    row("volcengine", 600, &[token("VOLC_ACCESSKEY"), token("VOLC_SECRETKEY"), plain("VOLC_REGION").optional(), plain("VOLC_HOST").optional(), plain("VOLC_SCHEME").optional()],
        |v| library(Updater::new_volcengine(VolcengineConfig { access_key: v.at(0), secret_key: v.at(1), region: v.get(2), host: v.get(3), scheme: v.get(4), request_timeout: None }))),
    row("vultr", 120, &[token("VULTR_API_KEY")], |v| library(Updater::new_vultr(v.at(0), None))),
    row("websupport", 600, &[token("WEBSUPPORT_API_KEY"), token("WEBSUPPORT_SECRET")], |v| library(Updater::new_websupport(v.at(0), v.at(1), None))),
    row("yandexcloud", 60, &[token("YANDEX_CLOUD_IAM_TOKEN"), plain("YANDEX_CLOUD_FOLDER_ID")],
        |v| library(Updater::new_yandexcloud(YandexCloudConfig { iam_token_b64: v.at(0), folder_id: v.at(1), request_timeout: None })))
        .advice("The token is a service account's JSON key in base64"),
    row("zoneee", 300, &[plain("ZONEEE_API_USER"), token("ZONEEE_API_KEY")], |v| library(Updater::new_zoneeu(v.at(0), v.at(1), None))),
];

fn library(built: dns_update::Result<Updater>) -> Built {
    built.map(Client::Library).map_err(|error| error.to_string())
}

fn one_value(built: dns_update::Result<Updater>) -> Built {
    built.map(Client::OneValue).map_err(|error| error.to_string())
}

/// A key in PEM form, which may be given in base64.
fn pem(text: String) -> String {
    STANDARD.decode(&text).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or(text)
}

fn pdns(v: &Values) -> Built {
    let updater = Updater::new_pdns(v.at(1), Some(v.url(0)?), v.get(2), None).map_err(|error| error.to_string())?;
    Ok(Client::PowerDns(updater, PowerDns::new(&v.url(0)?, &v.at(1), v.get(2).as_deref())))
}

fn azuredns(v: &Values) -> Built {
    let environment = match v.at(5).to_ascii_lowercase().as_str() {
        "" | "public" => AzureEnvironment::Public,
        "china" => AzureEnvironment::China,
        "usgovernment" => AzureEnvironment::UsGovernment,
        _ => return Err(v.invalid(5, "public, china or usgovernment")),
    };
    library(Updater::new_azuredns(AzureDnsConfig {
        tenant_id: v.at(0),
        client_id: v.at(1),
        client_secret: v.at(2),
        subscription_id: v.at(3),
        resource_group: v.at(4),
        environment,
        request_timeout: None,
    }))
}

fn gcloud(v: &Values) -> Built {
    let key = serde_json::from_str::<serde_json::Value>(&v.at(0)).ok().filter(|key| key["private_key"].is_string());
    let key = key.ok_or_else(|| v.invalid(0, "a service account's JSON key"))?;
    let project = v.get(1).or_else(|| key["project_id"].as_str().map(str::to_owned));
    let project = project.ok_or("gcloud needs GCE_PROJECT, because the key names no project")?;
    Ok(Client::Gcloud(Gcloud { key: v.at(0), project, managed_zone: v.get(2) }))
}

fn hurricane(v: &Values) -> Built {
    let pair = |pair: &str| {
        let (name, token) = pair.split_once(':')?;
        Some((name.trim().trim_end_matches('.').to_ascii_lowercase(), token.trim().to_owned()))
    };
    let tokens: Option<HashMap<_, _>> = v.at(0).split_terminator(',').map(pair).collect();
    one_value(Updater::new_hurricane(
        tokens.ok_or_else(|| v.invalid(0, "NAME:TOKEN pairs, separated by commas"))?,
        None,
    ))
}
