//! The image of a task or container reaches the response cache of every node.

use serde_json::{Value, json};

use super::daemon::{Daemon, State, backends, container, isolated, service, task};
use super::{ask, pair, served_by};
use crate::support::api::{request, send};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The task `number` of `shop.test` and the container `10 + number` of `blog.test`.
fn deploy(state: &mut State, number: u8, image: &str) {
    let mut shop = service("shop", "shop.test", 1);
    let (mut task, mut blog): (Value, Value) = (task("shop", number), container("blog", "blog.test", 10 + number));
    shop["Spec"]["Labels"]["roo.cache.ttl"] = json!("1h");
    task["Spec"] = json!({ "ContainerSpec": { "Image": format!("shop:{number}@sha256:{image}") } });
    blog["Labels"]["roo.cache.ttl"] = json!("1h");
    blog["ImageID"] = json!(format!("sha256:{image}"));
    (state.services, state.tasks, state.containers) = (vec![shop], vec![task], vec![blog]);
}

#[tokio::test]
async fn pages_survive_a_restart_and_end_with_their_image() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        backends([1, 2, 3, 11, 12, 13]).await?;
        let daemon = Daemon::start(&context, "manager", State::default())?;
        daemon.change(|state| deploy(state, 1, "aa"));
        let (_, nodes, _worker) = pair(&context, &daemon, &dns).await?;
        for (number, image, page) in [(1, "aa", 1), (2, "aa", 1), (3, "bb", 3)] {
            daemon.change(|state| deploy(state, number, image));
            for (node, (host, first)) in nodes.iter().flat_map(|it| [(it, ("shop.test", 0)), (it, ("blog.test", 10))]) {
                until("the new instance gets requests", async || {
                    let answer = send(node.http, request(http::Method::POST, host, "/uncached", "")).await?;
                    ensure!(answer.text() == (first + number).to_string(), "{}", answer.text());
                    Ok(())
                })
                .await?;
                served_by(node, host, first + page).await?;
                ensure!(ask(node, host).await? == (first + page).to_string(), "{host} with {image}");
            }
        }
        Ok(())
    })
    .await
}
