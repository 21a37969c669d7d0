//! Checks that links and anchors resolve, in the manual and wherever other files refer to it.

use std::collections::BTreeSet;

use anyhow::Context as _;

use super::repository::{absolute, files, pages, read};
use crate::support::page::normal_blanks;
use crate::support::{Result, ensure};

const INDEX: &str = "docs/README.md";

#[test]
fn the_index_links_to_every_page() -> Result<()> {
    let index = read(INDEX)?;
    for page in files("docs")?.iter().filter(|page| *page != INDEX) {
        let link = page.trim_start_matches("docs/");
        ensure!(index.contains(&format!("]({link})")), "{INDEX} does not link to {page}");
    }
    Ok(())
}

#[test]
fn every_link_resolves() -> Result<()> {
    let mut all = pages()?;
    all.extend(["ARCHITECTURE.md", "BENCHMARKS.md", "CONTRIBUTING.md", "SECURITY.md"].map(str::to_owned));
    all.extend(["CHANGELOG.md", "misc/README.md", "tests/README.md"].map(str::to_owned));
    let mut broken = Vec::new();
    for page in &all {
        let folder = page.rsplit_once('/').map_or(".", |(folder, _)| folder);
        let text = prose(&read(page)?).join("\n");
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.starts_with("https://")) {
            let target = if link.starts_with('#') { format!("{page}{link}") } else { format!("{folder}/{link}") };
            broken.extend(check(&target).err().map(|error| format!("{page}: {link}: {error}")));
        }
    }
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

#[test]
fn every_page_that_code_and_scripts_mention_exists() -> Result<()> {
    let mut paths = ["Makefile", "Dockerfile", "Cargo.toml", "roo-docker-compose.yml"].map(str::to_owned).to_vec();
    for folder in
        [".ci", "misc", "roo", "roo-acme", "roo-discovery", "roo-docker", "roo-import", "roo-kv", "roo-proxy", "tests"]
    {
        paths.extend(files(folder)?);
    }
    let (mut count, mut broken) = (0, Vec::new());
    for path in paths {
        // Binary fixtures are not text.
        let Ok(text) = read(&path) else { continue };
        for mention in mentions(&text).filter(|mention| !OF_BOULDER.contains(mention)) {
            count += 1;
            broken.extend(check(mention).err().map(|error| format!("{path}: {mention}: {error}")));
        }
    }
    ensure!(count > 10 && broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

#[test]
fn a_message_that_cites_the_manual_names_its_page() -> Result<()> {
    let mut vague = Vec::new();
    for name in ["roo", "roo-acme", "roo-discovery", "roo-docker", "roo-import", "roo-kv", "roo-proxy"] {
        for path in files(&format!("{name}/src"))?.iter().filter(|path| path.ends_with(".rs")) {
            let source = read(path)?.replace("\\\n", "");
            for line in source.lines().filter(|line| line.contains("manual") && !line.trim().starts_with("//")) {
                let line = normal_blanks(line);
                if line.contains("he manual") && !line.contains(".md") {
                    vague.push(format!("{path}: {line}"));
                }
            }
        }
    }
    ensure!(vague.is_empty(), "{}", vague.join("\n"));
    Ok(())
}

/// Pages in the repository of Let's Encrypt's server, which comments cite.
const OF_BOULDER: [&str; 2] = ["docs/acme-divergences.md", "docs/acme-implementation_details.md"];

/// The paths of Markdown files under `docs/` in a text, with their anchors.
fn mentions(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| line.contains("docs/"));
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && !"/._#-".contains(c)));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'));
    paths.filter(|path| path.starts_with("docs/") && path.contains(".md"))
}

/// Checks a path relative to the repository, with an optional anchor.
fn check(target: &str) -> Result<()> {
    let (path, anchor) = target.split_once('#').map_or((target, None), |(path, anchor)| (path, Some(anchor)));
    ensure!(absolute(path).exists(), "no such file");
    let Some(anchor) = anchor else { return Ok(()) };
    anchors(&read(path)?).contains(anchor).then_some(()).context("no such heading")
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(page: &str) -> BTreeSet<String> {
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        title.replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    };
    prose(page).into_iter().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// The lines outside code blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut in_block = false;
    let is_prose = |line: &&str| {
        in_block ^= line.starts_with("```");
        !in_block
    };
    page.lines().filter(is_prose).collect()
}

#[test]
fn anchors_come_from_headings_outside_code_blocks() {
    let found = anchors("# Let's Encrypt\n```sh\n# comment\n```\n## Stuck in `forming` (HTTP/2)\n");
    assert_eq!(found, ["lets-encrypt", "stuck-in-forming-http2"].map(str::to_owned).into());
    assert!(check("README.md#limits").is_ok() && check("README.md#none").is_err() && check("none.md").is_err());
}
