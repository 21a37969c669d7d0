//! A response belongs to a version of the application, and not to a revision of its rule.

use roo_proxy::{Endpoint, ScaledService, ServiceTable};

use super::*;
use crate::bench::{SOON, eventually};
use crate::services::endpoint;

const STALE: &str = "fwd=stale; detail=stale-if-error";

impl Site {
    /// Publishes instances of `shop` by their image, and whether they are stopping. Only the first one responds.
    fn deploy(&self, instances: &[(&str, bool)]) {
        let versions = Vec::from_iter((1..).zip(instances).map(|(last, (image, stopping))| {
            let own = endpoint(([127, 0, 0, last], self.upstream.address.port()).into(), 1);
            ("shop".to_owned(), Endpoint { stopping: *stopping, ..own }, (*image).to_owned())
        }));
        let endpoints = versions.iter().map(|(_, endpoint, _)| endpoint.clone()).collect();
        self.bench.control.set_services(ServiceTable::new([("shop".to_owned(), endpoints)]).with_versions(versions));
    }
}

#[tokio::test]
async fn a_page_is_fresh_until_no_instance_runs_its_image() {
    let site = Site::start(json!({"to": "http://shop.service.roo"})).await;
    site.deploy(&[("v1", false)]);
    let year = ("reply-cache-control", "s-maxage=31536000, stale-while-revalidate=600");
    for line in ["GET /", "GET /failing", "GET /unvisited"] {
        site.send(line, &[year, ("reply-etag", "\"same\"")]).await;
    }
    let kept: [&[_]; 5] =
        [&[("v1", true)], &[], &[("v1", false), ("v1", false)], &[("v2", false), ("v1", false)], &[("v1", false)]];
    for instances in kept {
        site.deploy(instances);
        assert_eq!(outcome(&site.send("GET /", &[]).await), "hit", "{instances:?}");
    }
    site.deploy(&[("v2", false), ("v1", true)]);
    let new = site.send("GET /", &[year]).await;
    assert_eq!([outcome(&new), header(&new, "seen-if-none-match")], ["fwd=stale; stored", ""]);
    assert_eq!(outcome(&site.send("GET /failing", &[("x-status", "500")]).await), STALE);
    // The old pages do not return when the new version is scaled to zero.
    site.deploy(&[]);
    assert_eq!(outcome(&site.send("GET /", &[]).await), "hit");
    assert_eq!(outcome(&site.send("GET /unvisited", &[]).await), STALE);
}

#[tokio::test]
async fn an_update_of_a_sleeping_service_ends_its_pages() {
    let site = Site::start(json!({"to": "http://shop.service.roo"})).await;
    let control = &site.bench.control;
    let announce = |image: &str, is_held, has_failed| {
        control.set_next_versions([("shop".to_owned(), vec![image.to_owned()])]);
        let name = "shop".to_owned();
        control.set_scaled(vec![ScaledService { name, is_held, has_failed, timeout: SOON, ..Default::default() }]);
    };
    site.deploy(&[("v1", false)]);
    site.send("GET /", &[FRESH]).await;
    // An instance that still runs counts, and not the next one.
    announce("v2", false, false);
    assert_eq!(outcome(&site.send("GET /", &[]).await), "hit");
    site.deploy(&[]);
    announce("v1", true, false);
    assert_eq!(outcome(&site.send("GET /", &[]).await), "hit");

    // The old page replaces a start that has failed, but not the waiting page of one that takes time.
    announce("v2", true, true);
    assert_eq!(outcome(&site.send("GET /", &[]).await), STALE);
    announce("v2", true, false);
    assert_eq!(site.send("GET /", &[("accept", "text/html")]).await.status(), 503);

    let start = async {
        eventually("the request is held", async || control.scaled_usage()[0].1.held > 0).await;
        site.deploy(&[("v2", false)]);
        announce("v2", false, false);
    };
    let (new, ()) = tokio::join!(site.send("GET /", &[FRESH]), start);
    assert_eq!(outcome(&new), "fwd=stale; stored");
    site.deploy(&[]);
    announce("v2", true, false);
    assert_eq!(outcome(&site.send("GET /", &[]).await), "hit");
}

#[tokio::test]
async fn a_page_of_an_old_replica_ends_with_it() {
    let site = Site::start(json!({"to": "http://shop.service.roo"})).await;
    site.deploy(&[("v1", false), ("v2", false)]);
    site.send("GET /new.js", &[FRESH, ("x-status", "404")]).await;
    assert!(site.is_hit("GET /new.js", &[]).await);
    site.deploy(&[("v2", false)]);
    assert_eq!(site.send("GET /new.js", &[]).await.status(), 200);
}

#[tokio::test]
async fn a_404_gets_at_most_ten_seconds_from_the_ttl() {
    for (status, age, is_kept) in [("404", "0", true), ("404", "10", false), ("200", "10", true)] {
        let edits = json!({"request": {"set": {"x-status": status, "reply-age": age}}});
        let site = Site::start(json!({"cache": {"ttl": "1h"}, "headers": edits})).await;
        site.send("GET /", &[]).await;
        assert_eq!(site.is_hit("GET /", &[]).await, is_kept, "{status} at the age of {age}");
    }
}

#[tokio::test]
async fn only_settings_that_shape_the_upstreams_request_drop_pages() {
    let site = Site::start(json!({})).await;
    let other = Site::start(json!({})).await.upstream;
    for (number, (fields, is_kept)) in [
        (json!({"hsts": true, "response_timeout": "5s", "deny_clients": ["192.0.2.1"], "max_in_flight": 9}), true),
        (json!({"cache": {"ttl": "1m", "stale": "1d"}, "health": {"path": "/health"}}), true),
        (json!({"to": [site.upstream.url(), other.url()]}), true),
        (json!({"to": other.url()}), false),
        (json!({"headers": {"request": {"set": {"x-tenant": "b"}}}}), false),
        (json!({"headers": {"response": {"set": {"cache-control": "private"}}}}), false),
        (json!({"rewrite": {"from": "^/", "to": "/app/"}}), false),
        (json!({"auth": "none"}), true),
    ]
    .into_iter()
    .enumerate()
    {
        let line = format!("GET /{number}");
        site.edit(json!({}));
        site.send(&line, &[FRESH]).await;
        site.edit(json!({"maintenance": true}));
        assert_eq!(site.send(&line, &[]).await.status(), 503);
        site.edit(fields.clone());
        assert_eq!(outcome(&site.send(&line, &[]).await) == "hit", is_kept, "{fields}");
    }
}

#[tokio::test]
async fn new_lifetimes_cover_the_stored_pages() {
    let site = Site::start(json!({})).await;
    let with = |cache: Value| site.edit(json!({"cache": cache, "headers": {"request": {"set": {"reply-age": "100"}}}}));
    with(json!({"ttl": "1h"}));
    site.send("GET /", &[]).await;
    assert!(site.is_hit("GET /", &[]).await);
    for cache in [json!({"ttl": "1m"}), json!(true)] {
        with(cache.clone());
        assert!(!site.is_hit("GET /", &[]).await, "{cache}");
    }

    site.edit(json!({}));
    site.send("GET /old", &[FRESH, OLD]).await;
    assert_eq!(site.send("GET /old", &[("x-status", "503")]).await.status(), 503);
    site.edit(json!({"cache": {"stale": "1d"}}));
    assert_eq!(outcome(&site.send("GET /old", &[("x-status", "503")]).await), STALE);
}

#[tokio::test]
async fn a_page_of_a_removed_destination_stands_in_only_for_its_own_container() {
    let site = Site::start(json!({"source": "container:shop"})).await;
    site.deploy(&[]);
    site.send("GET /", &[FRESH]).await;
    for (source, service, status) in [("shop", "shop", 200), ("shop", "blog", 503), ("blog", "blog", 503)] {
        site.edit(json!({"source": format!("container:{source}"), "to": format!("http://{service}.service.roo")}));
        assert_eq!(site.send("GET /", &[]).await.status(), status, "{source} to {service}");
    }
}
