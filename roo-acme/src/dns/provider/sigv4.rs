//! AWS Signature Version 4 for requests to Route 53.

use aws_lc_rs::{digest, hmac};
use jiff::Timestamp;

/// Route 53 is a global service. It accepts signatures for this region only, whatever `AWS_REGION` says.
const REGION: &str = "us-east-1";

/// An AWS access key.
pub(super) struct AwsKeys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) session_token: Option<String>,
}

/// The signed parts of a request. `path` and `query` are percent-encoded, and `query` is sorted by name.
pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    pub(super) host: &'a str,
    pub(super) path: &'a str,
    pub(super) query: &'a str,
    pub(super) body: &'a str,
}

impl AwsKeys {
    /// The headers that authenticate `request`, including `host`.
    pub(super) fn sign(&self, request: &Request<'_>, now: Timestamp) -> Vec<(&'static str, String)> {
        let Request { method, host, path, query, body } = *request;
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{REGION}/route53/aws4_request", now.strftime("%Y%m%d"));
        let mut headers = vec![("host", host.to_owned()), ("x-amz-date", time.clone())];
        headers.extend(self.session_token.clone().map(|token| ("x-amz-security-token", token)));

        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let lines = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join("\n");
        let canonical = format!("{method}\n{path}\n{query}\n{lines}\n\n{names}\n{}", sha256(body));
        let to_sign = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(&canonical));
        let secret = format!("AWS4{}", self.secret).into_bytes();
        let key = scope.split('/').fold(secret, |key, part| hmac_sha256(&key, part));
        let signature = hex::encode(hmac_sha256(&key, &to_sign));

        let id = &self.id;
        let value = format!("AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}");
        headers.push(("authorization", value));
        headers
    }
}

fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values come from `SigV4Auth` of botocore, the library of AWS's own CLI.
    #[test]
    fn signatures_are_those_of_botocore() {
        let authorization = |method: &str, query: &str, body: &str, token: Option<&str>| {
            let (id, secret) = ("AKIDEXAMPLE".to_owned(), "secret/key+1".to_owned());
            let keys = AwsKeys { id, secret, session_token: token.map(str::to_owned) };
            let request =
                Request { method, host: "route53.amazonaws.com", path: "/2013-04-01/hostedzone/Z1/rrset", query, body };
            let mut headers = keys.sign(&request, "2026-01-02T03:04:05Z".parse().expect("a time"));
            headers.pop().expect("the last header").1
        };
        let start = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20260102/us-east-1/route53/aws4_request, SignedHeaders=host;x-amz-date";
        assert_eq!(
            authorization("GET", "maxitems=1&name=_acme-challenge.shop.example.&type=TXT", "", Some("session/token")),
            format!(
                "{start};x-amz-security-token, Signature=d5f3986c39af8a49a8a8143903f35b5510582e8d4343dbc172f5a4073109d9cc"
            )
        );
        assert_eq!(
            authorization("POST", "", "<Change/>", None),
            format!("{start}, Signature=14812103e6a3ecbb43f65a538365531a93688c0cba253f750e1234013db1946a")
        );
    }
}
