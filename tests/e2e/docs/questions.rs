//! Checks that people find an answer by the words on their screen, and that the commands in those answers work.

use anyhow::Context as _;

use super::repository::read;
use crate::openings::{ANN, FROM_LAN, LAN, LOGIN, behind_a_proxy, get, run, run_with_password};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, cli, ensure};

/// The pages that people search first.
const PAGES: [&str; 3] = ["docs/how-to/troubleshooting.md", "docs/questions.md", "docs/recipes.md"];

/// One phrase on each line, as users of reverse proxies write it.
const PHRASES: &str = include_str!("questions.txt");

#[test]
fn the_manual_has_the_words_that_people_search_for() -> Result<()> {
    let mut text = String::new();
    for page in PAGES {
        text += &read(page)?.to_lowercase();
    }

    let missing: Vec<&str> = PHRASES.lines().filter(|phrase| !text.contains(&phrase.to_lowercase())).collect();
    ensure!(missing.is_empty(), "no line of {PAGES:?} has {missing:?}");
    Ok(())
}

/// The test of the examples runs only code blocks. These commands stand in sentences and tables.
#[tokio::test]
async fn the_route_commands_in_the_answers_are_accepted() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let roo = cli::wrapper(context.dir()).await?;

    let mut count = 0;
    for page in PAGES {
        let text = read(page)?;
        for command in text.split('`').filter(|code| is_complete_route_command(code)) {
            cli::ok(&node, &["route", "add", "shop.example", "localhost:3000", "--yes"]).await?;
            run_with_password(&node, &roo, &command["roo".len()..]).await.context(page)?;
            count += 1;
        }
    }
    ensure!(count >= 20, "only {count} commands were found");
    Ok(())
}

#[tokio::test]
async fn no_answer_gives_a_stranger_more_than_it_says() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let roo = cli::wrapper(context.dir()).await?;
    let shop = Upstream::saying("members only").await?;
    let other = Upstream::saying("another application").await?;

    let page = read("docs/questions.md")?;
    let mut count = 0;
    for answer in page.lines() {
        let is_command = |code: &&str| code.starts_with("roo ") && code.contains(".example");
        for command in answer.split('`').filter(is_command) {
            for rule in ["shop.example", "shop.example/wiki"] {
                let route = serde_json::json!({ "to": shop.url(), "auth": { "basic": [ANN] }, "allow_clients": [LAN] });
                node.route(&rule.replace(".example", ".example:https"), &route.to_string()).await?;
            }

            let arguments = command["roo".len()..].replace("localhost:3000", &shop.url());
            let arguments = arguments.replace("localhost:4000", &other.url()).replace("HOST:PORT", &other.url());
            // A reader at a terminal would confirm that the answer replaces the route's allow list.
            let consent = if arguments.contains("allow_clients=") { " --yes" } else { "" };
            run_with_password(&node, &roo, &format!("{arguments}{consent}")).await?;

            let expected =
                Vec::from_iter(answer.contains("opens that path to everybody").then_some("shop.example/webhook"));
            assert_eq!(open_pages(&node).await?, expected, "{command}");
            for rule in expected {
                run(&node, &format!("route rm {rule}")).await?;
            }
            count += 1;
        }
    }

    ensure!(count >= 15, "only {count} commands were found");
    let member = get(&node, "shop2.example", "/wiki", &[("x-forwarded-proto", "https"), FROM_LAN, LOGIN]).await?;
    assert_eq!(member.text(), "members only");
    Ok(())
}

/// The pages of the shop that a visitor gets who lacks the password, or an address in the LAN.
async fn open_pages(node: &Node) -> Result<Vec<String>> {
    let mut open = Vec::new();
    for host in ["shop", "shop2", "a.shop", "plain", "old", "nas"].map(|name| format!("{name}.example")) {
        for path in ["/", "/wiki", "/docs", "/metrics", "/webhook", "/webhook/../wiki", "/.well-known/caldav/a"] {
            for (scheme, half) in [("https", FROM_LAN), ("https", LOGIN), ("http", FROM_LAN), ("http", LOGIN)] {
                if get(node, &host, path, &[("x-forwarded-proto", scheme), half]).await?.text() == "members only" {
                    // The second name shares all paths.
                    open.push(format!("{}{path}", host.replace("shop2", "shop")));
                }
            }
        }
    }
    open.sort();
    open.dedup();
    Ok(open)
}

/// Whether this is a `roo route` command for an example host, without a placeholder for the reader to fill in.
fn is_complete_route_command(code: &str) -> bool {
    code.starts_with("roo route ") && code.contains(".example") && !code.contains("HOST:PORT")
}
