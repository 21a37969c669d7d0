//! Finds the public zone at Google Cloud DNS. The provider in `dns-update` 0.6 takes a private zone of the same name if that
//! is listed first, and reads only the first page of zones.

use dns_update::http::HttpClientBuilder;
use dns_update::providers::google_cloud_dns::GoogleCloudDnsConfig;
use dns_update::{DnsUpdater, Error, Result, jwt};
use serde::Deserialize;

const SCOPE: &str = "https://www.googleapis.com/auth/ndev.clouddns.readwrite";

pub(super) struct Gcloud {
    /// A service account's key in JSON.
    pub(super) key: String,
    pub(super) project: String,
    /// `GCE_ZONE_ID`.
    pub(super) managed_zone: Option<String>,
}

#[derive(Deserialize)]
struct Zones {
    #[serde(default, rename = "managedZones")]
    list: Vec<Zone>,
}

#[derive(Deserialize)]
struct Zone {
    name: String,
    visibility: Option<String>,
}

impl Gcloud {
    /// The library's client for one zone.
    pub(super) async fn updater(&self, zone: &str) -> Result<DnsUpdater> {
        let managed_zone = match &self.managed_zone {
            Some(name) => name.clone(),
            None => self.public_zone(zone).await?,
        };

        DnsUpdater::new_google_cloud_dns(GoogleCloudDnsConfig {
            service_account_json: self.key.clone(),
            project_id: self.project.clone(),
            managed_zone: Some(managed_zone),
            private_zone: false,
            impersonate_service_account: None,
            request_timeout: None,
        })
    }

    async fn public_zone(&self, zone: &str) -> Result<String> {
        let token = self.access_token().await.map_err(|error| Error::Api(format!("cannot log in: {error}")))?;
        let client = HttpClientBuilder::new().set_header("authorization", format!("Bearer {token}")).build();
        let url = format!("https://dns.googleapis.com/dns/v1/projects/{}/managedZones?dnsName={zone}.", self.project);
        let zones: Zones = client.get(url).send().await?;

        let public = zones.list.into_iter().find(|zone| zone.visibility.as_deref() != Some("private"));
        public.map(|zone| zone.name).ok_or(Error::NotFound)
    }

    async fn access_token(&self) -> std::result::Result<String, String> {
        let account: jwt::ServiceAccount = serde_json::from_str(&self.key).map_err(|error| error.to_string())?;
        let assertion = jwt::create_jwt(&account, SCOPE).map_err(|error| error.to_string())?;
        jwt::exchange_jwt_for_token(&account.token_uri, &assertion).await.map_err(|error| error.to_string())
    }
}
