//! Pages of the manual: their blocks, and whether what is printed is what they say.

use anyhow::{Context as _, Result, ensure};

/// The pages whose `sh swarm` blocks run on a real swarm, in this order.
pub const SWARM_GUIDE: [&str; 2] = ["docs/tutorials/docker-swarm.md", "docs/how-to/swarm.md"];

/// The pages that have a scenario of their own in `tests/swarm/`, each with the headings whose blocks it runs, in order.
pub const SWARM_SCENARIOS: [(&str, &[&str]); 6] = [
    (
        "docs/how-to/deploy-from-ci.md",
        &[
            "Deploy and wait",
            "A failed update",
            "Roll back on errors",
            "Staging behind a password",
            "Blue-green",
            "A network per stack",
        ],
    ),
    ("docs/tutorials/one-machine.md", &["Start Roo", "Add a site", "Check it", "Deploy a new version", "Update Roo"]),
    ("docs/how-to/dashboard.md", &["Expose the dashboard", "Log in"]),
    (
        "docs/how-to/migrate-from-legacy-roo.md",
        &["Deploy beside it", "Import the certificates", "Compare", "Switch", "Switch back"],
    ),
    (
        "docs/how-to/migrate-from-nginx-proxy.md",
        &["Deploy beside nginx-proxy", "Import the certificates", "Compare", "Switch", "Switch back"],
    ),
    (
        "docs/how-to/migrate-from-traefik.md",
        &["Deploy beside Traefik", "Import the certificates", "Compare", "Switch", "Switch back"],
    ),
];

/// A fenced block, with the `text` block that follows it.
pub struct Block {
    /// Where it begins.
    pub line: usize,
    /// What stands behind its fence.
    pub fence: String,
    pub body: String,
    /// What it is to print, if the page says so.
    pub prints: Option<String>,
}

/// All blocks of a page.
pub fn blocks(page: &str) -> Result<Vec<Block>> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut lines = page.lines().enumerate();
    while let Some((at, line)) = lines.next() {
        let Some(fence) = line.strip_prefix("```") else {
            ensure!(!line.trim_start().starts_with("```"), "line {}: a fence begins its line", at + 1);
            continue;
        };
        let mut body = String::new();
        loop {
            let (_, line) = lines.next().with_context(|| format!("line {}: the block has no end", at + 1))?;
            if line == "```" {
                break;
            }
            body.push_str(line);
            body.push('\n');
        }
        match (fence, blocks.last_mut()) {
            ("text", Some(block)) if block.prints.is_none() && block.fence != "yaml" => block.prints = Some(body),
            _ => blocks.push(Block { line: at + 1, fence: fence.to_owned(), body, prints: None }),
        }
    }
    Ok(blocks)
}

/// The `sh swarm` blocks of a page, each with the `##` heading that it is under.
pub fn swarm_sections(page: &str) -> Result<Vec<(&str, Block)>> {
    let heading = |block: &Block| page.lines().take(block.line).filter_map(|line| line.strip_prefix("## ")).last();
    let swarm = blocks(page)?.into_iter().filter(|block| block.fence == "sh swarm");
    Ok(swarm.map(|block| (heading(&block).unwrap_or_default(), block)).collect())
}

/// Whether lines are as expected; `…` alone stands for any number of them.
pub fn same_lines(expected: &[&str], found: &[&str]) -> bool {
    match expected.split_first() {
        None => found.is_empty(),
        Some((&"…", rest)) => (0..=found.len()).any(|skipped| same_lines(rest, &found[skipped..])),
        Some((line, rest)) => {
            found.split_first().is_some_and(|(first, more)| same(line, first) && same_lines(rest, more))
        }
    }
}

/// Whether a line is as expected; `…` stands for any part of it. How many blanks there are does not count: the width
/// of a column follows from what is in it.
pub fn same(expected: &str, found: &str) -> bool {
    let (expected, found) = (normal_blanks(expected), normal_blanks(found));
    let mut parts = expected.split('…');
    let Some(mut rest) = parts.next().and_then(|first| found.strip_prefix(first)) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// One blank between words.
pub fn normal_blanks(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
