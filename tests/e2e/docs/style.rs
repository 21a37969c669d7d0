//! Keeps the manual's how-to pages on flags and route files.

use super::repository::{files, read};
use crate::support::{Result, ensure};

#[test]
fn only_the_page_of_the_key_value_store_teaches_kv_put() -> Result<()> {
    for page in files("docs/how-to")?.iter().filter(|page| *page != "docs/how-to/key-value-store.md") {
        ensure!(!read(page)?.contains("roo kv put"), "{page} has `roo kv put`; use flags or a route file");
    }
    Ok(())
}
