//! A client for Amazon Route 53.
//!
//! The provider in `dns-update` 0.6 is not used: it fails to parse a record listing that contains an alias record, and it
//! may choose a private zone over the public zone of the same name.

use std::time::Duration;

use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{Error, Result};
use http::{Method, Uri};
use jiff::Timestamp;
use tokio::time::{sleep, timeout};

use super::Change;
use super::sigv4::{AwsKeys, Request};
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const ENDPOINT: &str = "https://route53.amazonaws.com";
const VERSION: &str = "2013-04-01";
/// The delays before the retries of a throttled request. An account may send five requests a second.
const RETRY_DELAYS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
const SYNC_INTERVAL: Duration = Duration::from_secs(4);

pub(super) struct Route53 {
    client: HttpClient,
    keys: AwsKeys,
    scheme: String,
    host: String,
    zone_id: Option<String>,
}

impl Route53 {
    pub(super) fn new(
        keys: AwsKeys,
        endpoint: Option<&str>,
        zone_id: Option<&str>,
    ) -> std::result::Result<Self, String> {
        let (scheme, host) = origin(endpoint.unwrap_or(ENDPOINT))
            .ok_or("invalid AWS_ENDPOINT_URL_ROUTE_53: expected http:// or https://, a host and an optional port")?;
        let zone_id = zone_id.map(|id| id.trim_start_matches("/hostedzone/").to_owned());
        if zone_id.as_ref().is_some_and(|id| id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
            return Err("invalid AWS_HOSTED_ZONE_ID: expected an ID such as Z0123456789ABC, or no value".to_owned());
        }
        let client = HttpClientBuilder::new().set_header("content-type", "application/xml").build();
        Ok(Self { client, keys, scheme, host, zone_id })
    }

    /// Adds or removes one value. Returns the ID of the change, or `None` if the set needed no change.
    pub(super) async fn apply(
        &self,
        zone: &str,
        record: &DnsRecord,
        ttl: u32,
        change: Change,
    ) -> Result<Option<String>> {
        let (path, set) = self.record_set(zone, &record.name, record.kind()).await?;
        let listed_ttl = element(&set, "TTL").and_then(|ttl| ttl.parse().ok()).unwrap_or(ttl);
        let ttl = if record.address().is_some() && change == Change::Add { ttl.min(listed_ttl) } else { listed_ttl };

        // Other values go back with their XML escapes. Ours is base64url, so only its quotes can be escaped.
        let value = record.data();
        let (ours, mut others): (Vec<&str>, Vec<&str>) = elements(&set, "Value")
            .partition(|text| record.has_value(&text.replace("&quot;", "").replace("&#34;", "")));
        let (action, values) = match (change, ours.is_empty()) {
            (Change::Add, false) if ttl == listed_ttl => return Ok(None),
            (Change::Remove, true) => return Ok(None),
            (Change::Add, _) => {
                others.push(&value);
                ("UPSERT", others)
            }
            (Change::Remove, false) if others.is_empty() => ("DELETE", ours),
            (Change::Remove, false) => ("UPSERT", others),
        };
        let response = self.send(Method::POST, &path, "", &change_request(action, record, ttl, &values)).await?;
        Ok(element(&response, "Id").map(|id| id.trim_start_matches("/change/").to_owned()))
    }

    pub(super) async fn addresses(&self, zone: &str, name: &str, kind: &str) -> Result<Listing> {
        let (_, set) = self.record_set(zone, name, kind).await?;
        if set.contains("<AliasTarget>") || set.contains("<SetIdentifier>") {
            return Err(Error::Response(format!("{name} is an alias or has a routing policy, so use another name")));
        }
        let ttl = element(&set, "TTL").and_then(|ttl| ttl.parse().ok());
        Ok(elements(&set, "Value").filter_map(|value| Some((value.parse().ok()?, ttl))).collect())
    }

    /// The path of the zone's record sets, and the XML of one, which is empty if it does not exist.
    async fn record_set(&self, zone: &str, name: &str, kind: &str) -> Result<(String, String)> {
        let (path, name) = (format!("hostedzone/{}/rrset", self.zone_id(zone).await?), format!("{name}."));
        let listing = self.send(Method::GET, &path, &format!("maxitems=1&name={name}&type={kind}"), "").await?;
        // The listing starts at the name, so it shows the next set if the name has none.
        let set = elements(&listing, "ResourceRecordSet")
            .find(|set| element(set, "Name") == Some(name.as_str()) && element(set, "Type") == Some(kind));
        Ok((path, set.unwrap_or_default().to_owned()))
    }

    /// Waits until all of Route 53's anycast servers have the change, which DNS queries from one place cannot show.
    /// After an error or a timeout, the propagation check decides.
    pub(super) async fn wait_until_in_sync(&self, change_id: &str) {
        let path = format!("change/{change_id}");
        let poll = async {
            while let Ok(response) = self.send(Method::GET, &path, "", "").await
                && element(&response, "Status") == Some("PENDING")
            {
                sleep(SYNC_INTERVAL).await;
            }
        };
        let _ = timeout(SYNC_TIMEOUT, poll).await;
    }

    async fn zone_id(&self, zone: &str) -> Result<String> {
        if let Some(id) = &self.zone_id {
            return Ok(id.clone());
        }
        let name = format!("{zone}.");
        let listing = self.send(Method::GET, "hostedzonesbyname", &format!("dnsname={name}"), "").await?;
        let is_private = |zone: &str| element(zone, "PrivateZone").is_some_and(|is| is.eq_ignore_ascii_case("true"));
        elements(&listing, "HostedZone")
            .find(|zone| element(zone, "Name") == Some(name.as_str()) && !is_private(zone))
            .and_then(|zone| element(zone, "Id"))
            .map(|id| id.trim_start_matches("/hostedzone/").to_owned())
            .ok_or_else(|| Error::Api("the account has no public hosted zone of this name".to_owned()))
    }

    async fn send(&self, method: Method, path: &str, query: &str, body: &str) -> Result<String> {
        let path = format!("/{VERSION}/{path}");
        let separator = if query.is_empty() { "" } else { "?" };
        let url = format!("{}://{}{path}{separator}{query}", self.scheme, self.host);
        let signed = Request { method: method.as_str(), host: &self.host, path: &path, query, body };
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let mut request = self.client.request(method.clone(), url.as_str());
            for (name, value) in self.keys.sign(&signed, Timestamp::now()) {
                request = request.set_header(name, value);
            }
            if !body.is_empty() {
                request = request.with_raw_body(body.to_owned());
            }
            let text = match request.send_raw().await {
                Err(Error::Api(text)) => text,
                other => return other,
            };
            match (element(&text, "Code"), delays.next()) {
                (Some("Throttling" | "PriorRequestNotComplete" | "ServiceUnavailable"), Some(delay)) => {
                    sleep(delay).await;
                }
                (Some(code), _) => return Err(Error::Api(format!("{code}: {}", message(&text)))),
                (None, _) => return Err(Error::Api(text.clone())),
            }
        }
    }
}

/// The scheme and the authority of a URL that has nothing else.
fn origin(url: &str) -> Option<(String, String)> {
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
    let host = uri.authority().map(http::uri::Authority::as_str).filter(|host| !host.contains('@'))?;
    (uri.path() == "/" && uri.query().is_none()).then(|| (scheme.to_owned(), host.to_owned()))
}

fn change_request(action: &str, record: &DnsRecord, ttl: u32, values: &[&str]) -> String {
    let (name, kind) = (&record.name, record.kind());
    let records = values.iter().map(|value| format!("<ResourceRecord><Value>{value}</Value></ResourceRecord>"));
    let records = records.collect::<Vec<_>>().concat();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\
         <ChangeResourceRecordSetsRequest xmlns=\"https://route53.amazonaws.com/doc/{VERSION}/\">\
         <ChangeBatch><Changes><Change><Action>{action}</Action><ResourceRecordSet>\
         <Name>{name}.</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords>{records}</ResourceRecords>\
         </ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"
    )
}

/// The first line of an error's message, which may be cut off. Later lines can quote the session token.
fn message(error: &str) -> &str {
    let (_, rest) = error.split_once("<Message>").unwrap_or_default();
    rest.split(['<', '\n']).next().unwrap_or_default()
}

/// The content of each element called `name`, still escaped. Route 53 puts no attributes on inner elements.
fn elements<'a>(xml: &'a str, name: &str) -> std::vec::IntoIter<&'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    let contents = xml.split(open.as_str()).skip(1).filter_map(|rest| Some(rest.split_once(close.as_str())?.0));
    contents.collect::<Vec<_>>().into_iter()
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    elements(xml, name).next()
}
