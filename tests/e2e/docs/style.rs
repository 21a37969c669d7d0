//! Rules that all pages of the manual follow.

use super::repository::{files, read};
use crate::support::page::blocks;
use crate::support::{Result, ensure};

/// The words that may precede a how-to page's first example, with its headings.
const INTRODUCTION_WORDS_MAX: usize = 80;

#[test]
fn every_how_to_page_starts_with_an_example() -> Result<()> {
    let mut late = Vec::new();
    for page in files("docs/how-to")? {
        let words = read(&page)?.split_once("\n```").map(|(before, _)| before.split_whitespace().count());
        if words.is_none_or(|words| words > INTRODUCTION_WORDS_MAX) {
            late.push(page);
        }
    }
    ensure!(late.is_empty(), "no example within the first {INTRODUCTION_WORDS_MAX} words of {late:?}");
    Ok(())
}

#[test]
fn only_the_page_of_the_key_value_store_teaches_kv_put() -> Result<()> {
    for page in files("docs/how-to")?.iter().filter(|page| *page != "docs/how-to/key-value-store.md") {
        ensure!(!read(page)?.contains("roo kv put"), "{page} has `roo kv put`; use flags or a route file");
    }
    Ok(())
}

#[test]
fn only_the_table_of_releases_names_commits() -> Result<()> {
    const TABLE: &str = "docs/reference/releases.md";
    let table = read(TABLE)?;
    let is_commit = |word: &&str| word.len() >= 7 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let commits: Vec<&str> = table.split_whitespace().filter(is_commit).collect();
    ensure!(commits.len() >= 4, "{commits:?}");
    for page in files("docs")?.iter().filter(|page| *page != TABLE) {
        let text = read(page)?;
        ensure!(commits.iter().all(|commit| !text.contains(commit)), "{page} names a commit; use the version");
    }
    Ok(())
}

/// `docker stack deploy` refuses to merge files of different versions.
#[test]
fn files_that_extend_the_stack_have_its_version() -> Result<()> {
    let stack = read("roo-docker-compose.yml")?;
    let version = stack.lines().find(|line| line.starts_with("version:"));
    for page in files("docs")? {
        for block in blocks(&read(&page)?)?.iter().filter(|block| block.body.contains("services:\n  roo:\n")) {
            ensure!(block.body.lines().any(|line| Some(line) == version), "{page}:{} lacks {version:?}", block.line);
        }
    }
    Ok(())
}
