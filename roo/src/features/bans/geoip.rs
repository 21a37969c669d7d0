//! Loads the file of `--geoip`, and loads it again when it changes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use roo_proxy::{Control, Countries};

use super::attempts::Attempts;
use crate::context::Context;
use crate::context::problems::Problems;
use crate::input::text;
use crate::store::loading::Token;
use crate::task::{self, spawn_blocking};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const FILE_BYTES_MAX: usize = 512 << 20;

pub(super) fn start(context: &mut Context<'_>) {
    if let Some(path) = context.config.geoip.clone() {
        let following = follow(path, context.control.clone(), context.problems.clone(), context.loading.token("bans"));
        context.spawn(following);
    }
}

async fn follow(path: PathBuf, control: Control, problems: Problems, loading: Token) {
    let attempts = Attempts::new(problems, format!("the country database {}", path.display()), "roo_geoip_loads_total");
    let (mut loading, mut seen) = (Some(loading), None);
    loop {
        let stamp = tokio::fs::metadata(&path).await.ok().map(|file| (file.len(), file.modified().ok()));
        if seen.replace(stamp) != Some(stamp) {
            let path = path.clone();
            let loaded = spawn_blocking(move || load(&path)).await;
            let loaded = loaded.unwrap_or_else(|error| Err(error.to_string()));
            attempts.note(loaded.map(|countries| control.set_countries(countries)));
        }
        drop(loading.take());
        task::tick(CHECK_INTERVAL).await;
    }
}

fn load(path: &Path) -> Result<Countries, String> {
    let bytes = text::read_bytes(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    Countries::parse(bytes).map_err(|error| error.to_string())
}
