//! Requests of crawlers and CDNs share the pages of `cache.ttl`.
//!
//! We had no account with these vendors. A *recorded* request has the header names of a request that a third party has
//! logged at an origin and published; addresses and IDs are replaced. An *assembled* one follows the vendor's documentation.

use roo_proxy::Config;

use super::*;
use crate::client::{field, raw};

/// In each, `#` stands for a digit that differs between visitors.
const REQUESTS: [(&str, &str); 7] = [
    (
        "Googlebot through Cloudflare Tunnel, recorded",
        r#"User-Agent: Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)
        Accept: text/html,application/xhtml+xml,application/signed-exchange;v=b3,application/xml;q=0.9,*/*;q=0.8
        Accept-Encoding: gzip, br
        Amp-Cache-Transform: google;v="1..8"
        Cdn-Loop: cloudflare; loops=1
        Cf-Connecting-Ip: 192.0.2.#
        Cf-Ipcountry: US
        Cf-Ray: 000000000000000#-DFW
        Cf-Visitor: {"scheme":"https"}
        Cf-Warp-Tag-Id: 00000000-0000-4000-8000-00000000000#
        From: googlebot(at)googlebot.com
        X-Forwarded-For: 192.0.2.#
        X-Forwarded-Proto: https"#,
    ),
    (
        "Chrome through a Cloudflare Worker and Tunnel, recorded",
        r#"User-Agent: Mozilla/5.0 (X11; Linux x86_64) Chrome/126.0.0.0
        Accept: text/html
        Accept-Encoding: gzip
        Accept-Language: en-US
        Cdn-Loop: cloudflare; loops=1; subreqs=1
        Cf-Connecting-Ip: 192.0.2.#
        Cf-Ew-Via: 15
        Cf-Ipcountry: BE
        Cf-Ray: 000000000000000#-CDG
        Cf-Visitor: {"scheme":"https"}
        Cf-Warp-Tag-Id: 00000000-0000-4000-8000-00000000000#
        Cf-Worker: trycloudflare.com
        Priority: u=0, i
        Sec-Ch-Ua: "Chromium";v="126"
        Sec-Ch-Ua-Mobile: ?0
        Sec-Ch-Ua-Platform: "Linux"
        Sec-Fetch-Dest: document
        Sec-Fetch-Mode: navigate
        Sec-Fetch-Site: none
        Sec-Fetch-User: ?1
        Upgrade-Insecure-Requests: 1
        X-Forwarded-For: 192.0.2.#
        X-Forwarded-Proto: https"#,
    ),
    (
        "Cloudflare's optional continent, bot and address headers, assembled",
        "cf-ipcontinent: EU
        cf-bot-score: 99
        cf-verified-bot: false
        cf-ja3-hash: #
        cf-ja4: #
        cf-connecting-ipv6: 2001:db8::#
        cf-pseudo-ipv4: 240.0.0.#
        cf-connecting-o2o: 1",
    ),
    (
        "Fastly, recorded (only the headers that Fastly adds)",
        "Fastly-Orig-Accept-Encoding: gzip, deflate
        Fastly-Client-IP: 192.0.2.#
        X-Timer: S1700000000.00000#,VS0
        X-Varnish: 100#
        X-Varnish: 200#
        Fastly-Client: 1
        Fastly-FF: AAAA!HHN!cache-hhn154#-HHN
        CDN-Loop: Fastly",
    ),
    (
        "Fastly over TLS, assembled",
        "Fastly-Client: 1
        Fastly-SSL: 1
        X-Forwarded-For: 192.0.2.#
        X-Forwarded-Host: shop.test
        X-Forwarded-Server: cache-nrt612#-NRT",
    ),
    (
        "CloudFront, recorded (only the headers that CloudFront adds, without an origin signature and the exact location)",
        "Cloudfront-Forwarded-Proto: https
        Cloudfront-Is-Android-Viewer: false
        Cloudfront-Is-Desktop-Viewer: true
        Cloudfront-Is-Ios-Viewer: false
        Cloudfront-Is-Mobile-Viewer: false
        Cloudfront-Is-Smarttv-Viewer: false
        Cloudfront-Is-Tablet-Viewer: false
        Cloudfront-Viewer-Address: 192.0.2.#:50000
        Cloudfront-Viewer-Asn: 6450#
        Cloudfront-Viewer-Country: JP
        Cloudfront-Viewer-Country-Name: Japan
        Cloudfront-Viewer-Http-Version: 2.0
        Cloudfront-Viewer-Tls: TLSv1.3:TLS_AES_128_GCM_SHA256:fullHandshake
        Via: 2.0 #.cloudfront.net (CloudFront)
        X-Amz-Cf-Id: #",
    ),
    (
        "CloudFront's other viewer headers, assembled",
        "CloudFront-Viewer-Header-Count: #
        CloudFront-Viewer-Header-Order: Host:User-Agent:Accept
        CloudFront-Viewer-JA3-Fingerprint: #
        CloudFront-Viewer-JA4-Fingerprint: #",
    ),
];

/// A site, and a proxy for it that trusts its client or not.
async fn start(is_trusted: bool) -> (Site, Bench) {
    let site = Site::start(json!({})).await;
    let trusted_proxies = Vec::from_iter(is_trusted.then(|| "127.0.0.0/8".parse().unwrap()));
    let bench = Bench::with(Config { trusted_proxies, ..Config::default() });
    bench.only_routes(&[("shop.test:http", route(&site.upstream, json!({"cache": {"ttl": "1h"}})).to_string())]);
    (site, bench)
}

async fn get(bench: &Bench, path: &str, headers: &str) -> String {
    let headers: String = headers.lines().map(|line| format!("{}\r\n", line.trim())).collect();
    raw(bench.http, &format!("GET {path} HTTP/1.0\r\nHost: shop.test\r\n{headers}\r\n")).await
}

#[tokio::test]
async fn the_visitors_of_each_vendor_share_a_page() {
    for is_trusted in [false, true] {
        let (_site, bench) = start(is_trusted).await;
        for (number, (vendor, headers)) in REQUESTS.into_iter().enumerate() {
            for (visitor, expected) in [("1", "Roo; fwd=miss; stored"), ("2", "Roo; hit")] {
                let response = get(&bench, &format!("/{number}"), &headers.replace('#', visitor)).await;
                assert_eq!(field(&response, "cache-status"), Some(expected), "{vendor}");
                // It is not in the key, and some frameworks read it as the host.
                assert_eq!(field(&response, "seen-x-forwarded-server"), None);
            }
        }
    }
}

#[tokio::test]
async fn the_logins_and_client_certificates_of_vendors_share_no_page() {
    let (_site, bench) = start(true).await;
    get(&bench, "/", "Accept: */*").await;
    for name in [
        "Cf-Access-Authenticated-User-Email",
        "Cf-Access-Jwt-Assertion",
        "Cf-Cert-Subject-Dn",
        "CloudFront-Viewer-Cert-Subject",
        "Fastly-Key",
    ] {
        let response = get(&bench, "/", &format!("{name}: ann")).await;
        assert!(field(&response, "cache-status").unwrap().ends_with(&format!("name=\"{name}\"")), "{response}");
    }
}

/// Applications lift a paywall for a verified crawler or their own Worker, and challenge a low score.
#[tokio::test]
async fn a_page_for_a_crawler_or_a_worker_reaches_no_other_client() {
    for is_trusted in [false, true] {
        let (_site, bench) = start(is_trusted).await;
        for (name, own, other) in [
            ("cf-verified-bot", "true", "false"),
            ("cf-worker", "shop.test", "other.test"),
            ("cf-bot-score", "1", "99"),
        ] {
            for headers in [format!("{name}: {own}"), format!("{name}: {other}"), "Accept: */*".to_owned()] {
                let response = get(&bench, &format!("/{name}"), &headers).await;
                assert_eq!(field(&response, "cache-status"), Some("Roo; fwd=miss; stored"), "{headers}");
            }
        }
    }
}

#[tokio::test]
async fn a_location_finer_than_the_country_shares_only_a_page_with_its_own_lifetime() {
    let cloudflare =
        ["ipcity", "iplatitude", "iplongitude", "region", "region-code", "metro-code", "postal-code", "timezone"];
    let cloudfront = [
        "city",
        "latitude",
        "longitude",
        "country-region",
        "country-region-name",
        "metro-code",
        "postal-code",
        "time-zone",
    ];
    let names =
        [cloudflare.map(|name| format!("cf-{name}")), cloudfront.map(|name| format!("cloudfront-viewer-{name}"))];
    let site = Site::start(json!({"cache": {"ttl": "1h"}})).await;
    site.send("GET /stated", &[super::FRESH]).await;

    for name in names.into_iter().flatten().map(|name| &*name.leak()) {
        site.send("GET /", &[(name, "1")]).await;
        assert!(!site.is_hit("GET /", &[(name, "2")]).await, "{name}");
        assert!(site.is_hit("GET /stated", &[(name, "2")]).await, "{name}");
    }
}

#[tokio::test]
async fn a_cached_header_keeps_its_spelling_unless_it_is_a_common_one() {
    let upstream = crate::upstream::Upstream::says(&[
        "HTTP/1.1 200 OK\r\ncache-control: max-age=600\r\nx-amz-meta-sha256: a\r\nX-Amz-Meta-Owner: b\r\nX-WP-Total: 1\r\n\
         content-length: 0\r\n\r\n",
    ])
    .await;
    let bench = crate::bench::Bench::start();
    bench.routes(&[("shop.test:http", super::route(&upstream, json!({})).to_string())]);

    for outcome in ["Roo; fwd=", "Roo; hit"] {
        let response = crate::client::get(bench.http, "shop.test").await;
        for line in [outcome, "x-amz-meta-sha256: a", "X-Amz-Meta-Owner: b", "X-WP-Total: 1", "Cache-Control: max"] {
            assert!(response.contains(line), "no {line} in {response}");
        }
    }
}
