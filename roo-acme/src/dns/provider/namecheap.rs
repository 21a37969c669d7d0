//! A client for Namecheap's API, which can only replace a whole zone.
//!
//! The provider in `dns-update` 0.6 does not send back `EmailType`, which selects the zone's mail routing.

use dns_update::http::{HttpClient, HttpClientBuilder};
use dns_update::{Error, Result};
use serde::Deserialize;

use super::{Change, relative_name};
use crate::dns::DnsRecord;
use crate::dns::addresses::Listing;

const ENDPOINT: &str = "https://api.namecheap.com/xml.response";

pub(super) struct Namecheap {
    client: HttpClient,
    credentials: [(&'static str, String); 4],
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Response {
    errors: Errors,
    command_response: Results,
}

#[derive(Default, Deserialize)]
struct Errors {
    #[serde(default, rename = "Error")]
    messages: Vec<String>,
}

#[derive(Default, Deserialize)]
struct Results {
    #[serde(rename = "DomainDNSGetHostsResult")]
    zone: Option<Zone>,
    #[serde(rename = "DomainDNSSetHostsResult")]
    written: Option<Written>,
}

#[derive(Deserialize)]
struct Written {
    #[serde(rename = "@IsSuccess")]
    is_success: String,
}

#[derive(Deserialize)]
struct Zone {
    #[serde(rename = "@EmailType")]
    email_type: Option<String>,
    #[serde(default, rename = "host", alias = "Host")]
    hosts: Vec<Host>,
}

#[derive(Deserialize)]
struct Host {
    #[serde(rename = "@Name")]
    name: String,
    #[serde(rename = "@Type")]
    kind: String,
    #[serde(rename = "@Address")]
    value: String,
    #[serde(default, rename = "@MXPref")]
    preference: String,
    #[serde(default, rename = "@TTL")]
    ttl: String,
}

impl Namecheap {
    pub(super) fn new(user: String, key: String, client_ip: String) -> Self {
        let client = HttpClientBuilder::new().set_header("content-type", "application/x-www-form-urlencoded").build();
        let credentials = [("ApiUser", user.clone()), ("ApiKey", key), ("UserName", user), ("ClientIp", client_ip)];
        Self { client, credentials }
    }

    pub(super) async fn apply(&self, zone: &str, record: &DnsRecord, ttl: u32, change: Change) -> Result<()> {
        let url = format!("{ENDPOINT}?{}", self.form("getHosts", zone, &[]));
        let current = self.client.get(url).send_raw().await?;
        let name = relative_name(&record.name, zone, "@");
        let Some(fields) = rewrite(&current, name, record, ttl, change)? else { return Ok(()) };
        let response =
            self.client.post(ENDPOINT).with_raw_body(self.form("setHosts", zone, &fields)).send_raw().await?;
        match parse(&response)?.written {
            Some(written) if written.is_success.eq_ignore_ascii_case("true") => Ok(()),
            _ => Err(Error::Response("setHosts did not report success".to_owned())),
        }
    }

    pub(super) async fn addresses(&self, zone: &str, name: &str, kind: &str) -> Result<Listing> {
        let current = self.client.get(format!("{ENDPOINT}?{}", self.form("getHosts", zone, &[]))).send_raw().await?;
        let (hosts, name) = (parse(&current)?.zone.ok_or(Error::NotFound)?.hosts, relative_name(name, zone, "@"));
        let own = hosts.iter().filter(|host| host.kind == kind && host.name.eq_ignore_ascii_case(name));
        Ok(own.filter_map(|host| Some((host.value.parse().ok()?, None))).collect())
    }

    fn form(&self, command: &str, zone: &str, fields: &[(String, String)]) -> String {
        let (sld, tld) = zone.split_once('.').unwrap_or((zone, ""));
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&self.credentials)
            .append_pair("Command", &format!("namecheap.domains.dns.{command}"))
            .extend_pairs([("SLD", sld), ("TLD", tld)])
            .extend_pairs(fields)
            .finish()
    }
}

fn parse(xml: &str) -> Result<Results> {
    let response: Response = quick_xml::de::from_str(xml).map_err(|error| Error::Parse(error.to_string()))?;
    response.errors.messages.into_iter().next().map_or(Ok(response.command_response), |text| Err(Error::Api(text)))
}

/// The fields of `setHosts` that apply `change` to the response of `getHosts`; `None` if nothing changes.
fn rewrite(
    xml: &str,
    name: &str,
    record: &DnsRecord,
    ttl: u32,
    change: Change,
) -> Result<Option<Vec<(String, String)>>> {
    let Zone { email_type, mut hosts } =
        parse(xml)?.zone.ok_or_else(|| Error::Response("getHosts returned no zone".to_owned()))?;
    let is_ours = |host: &Host| {
        host.kind == record.kind() && host.name.eq_ignore_ascii_case(name) && record.has_value(&host.value)
    };
    match (change, hosts.iter().any(is_ours)) {
        (Change::Add, false) => {
            let (name, kind, value) = (name.to_owned(), record.kind().to_owned(), record.value.clone());
            hosts.push(Host { name, kind, value, preference: String::new(), ttl: ttl.to_string() });
        }
        (Change::Remove, true) => hosts.retain(|host| !is_ours(host)),
        _ => return Ok(None),
    }
    let mut fields = Vec::from_iter(email_type.map(|kind| ("EmailType".to_owned(), kind)));
    for (number, Host { name, kind, value, preference, ttl }) in (1..).zip(hosts) {
        let row = [("HostName", name), ("RecordType", kind), ("Address", value), ("MXPref", preference), ("TTL", ttl)];
        fields.extend(row.map(|(field, value)| (format!("{field}{number}"), value)));
    }
    fields.retain(|(_, value)| !value.is_empty());
    Ok(Some(fields))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const ZONE: &str = r#"<?xml version="1.0" encoding="utf-8"?>
        <ApiResponse Status="OK" xmlns="http://api.namecheap.com/xml.response"><Errors /><Warnings />
        <CommandResponse Type="namecheap.domains.dns.getHosts"><DomainDNSGetHostsResult Domain="shop.example" EmailType="MX">
        <host HostId="1" Name="@" Type="MX" Address="mail.example." MXPref="5" TTL="1800" />
        <host HostId="2" Name="_acme-challenge" Type="TXT" Address="a&amp;b" TTL="60" />
        </DomainDNSGetHostsResult></CommandResponse></ApiResponse>"#;

    fn written(xml: &str, value: &str, change: Change) -> Result<String> {
        let record = DnsRecord { name: String::new(), value: value.to_owned() };
        let fields = rewrite(xml, "_acme-challenge", &record, 120, change)?.unwrap_or_default();
        Ok(fields.iter().map(|(field, value)| format!("{field}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn the_mail_setting_and_the_other_records_are_written_back() {
        let mail = "EmailType=MX HostName1=@ RecordType1=MX Address1=mail.example. MXPref1=5 TTL1=1800";
        let old = "HostName2=_acme-challenge RecordType2=TXT Address2=a&b TTL2=60";
        let new = "HostName3=_acme-challenge RecordType3=TXT Address3=new TTL3=120";
        for zone in [ZONE, &ZONE.replace("<host", "<Host")] {
            assert_eq!(written(zone, "new", Change::Add).unwrap(), format!("{mail} {old} {new}"));
            assert!(written(zone, "2001:db8::1", Change::Add).unwrap().contains("RecordType3=AAAA"));
            assert_eq!(written(zone, "a&b", Change::Remove).unwrap(), mail);
            assert_eq!(written(zone, "a&b", Change::Add).unwrap(), "");
            assert_eq!(written(zone, "new", Change::Remove).unwrap(), "");
        }
    }

    #[test]
    fn a_response_without_a_zone_is_not_an_empty_zone() {
        let refusal = r#"<ApiResponse Status="ERROR"><Errors><Error Number="1">Bad key</Error></Errors></ApiResponse>"#;
        assert!(written(refusal, "new", Change::Add).unwrap_err().to_string().contains("Bad key"));
        for xml in ["", "<html><body>Maintenance</body></html>", r#"<ApiResponse Status="OK" />"#] {
            assert!(written(xml, "new", Change::Add).is_err(), "{xml}");
        }
    }
}
