//! What images expose, asked once for each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};

use crate::engine::Engine;
use crate::labels::description::Description;
use crate::snapshot::Exposed;
use crate::watch::config::Config;

/// What the engine has said about the images of services.
#[derive(Debug, Default)]
pub(crate) struct Images {
    known: BTreeMap<String, Exposed>,
}

impl Images {
    /// Tells the descriptions that want it what their images expose: what the engine says, or where it has none what was
    /// told elsewhere. Returns what the engine says. May be dropped at any time.
    pub(crate) async fn fill(
        &mut self,
        engine: &Engine,
        descriptions: &mut [Description],
        told: &ToldImages,
    ) -> BTreeMap<String, Exposed> {
        let wanted: BTreeSet<String> =
            descriptions.iter().filter(|one| one.wants_image()).map(|one| one.image.clone()).collect();
        self.known.retain(|image, _| wanted.contains(image));
        let unknown = wanted.into_iter().filter(|image| !self.known.contains_key(image));
        let ask = |image: String| async { (engine.exposed(&image).await, image) };
        let fresh: Vec<(Exposed, String)> = stream::iter(unknown).map(ask).buffer_unordered(AT_ONCE).collect().await;
        self.known.extend(fresh.into_iter().map(|(exposed, image)| (image, exposed)));
        for description in descriptions.iter_mut().filter(|one| one.wants_image()) {
            description.ports.exposed = match (self.known.get(&description.image), told.get(&description.image)) {
                (Some(Exposed::Unknown(_)), Some(ports)) => Exposed::Ports(ports.clone()),
                (exposed, _) => exposed.cloned().unwrap_or_default(),
            };
        }
        self.known.clone()
    }

    /// Has the images of these services asked about again, unless a digest shows that the answer cannot change.
    pub(crate) fn ask_again(&mut self, descriptions: &[Description]) {
        for Description { image, .. } in descriptions {
            if !image.contains("@sha256:") || !matches!(self.known.get(image), Some(Exposed::Ports(_))) {
                self.known.remove(image);
            }
        }
    }
}

/// The ports that images expose, sorted, by their names as services have them.
pub type ToldImages = BTreeMap<String, Vec<u16>>;

/// Asks the engine that is followed with `config` for the ports that an image exposes. `None`: it does not have the image, or
/// does not answer. Takes seconds at most; the future may be dropped.
pub async fn exposed_ports(config: &Config, image: &str) -> Option<Vec<u16>> {
    let engine = Engine::connect(config.host.as_deref(), config.tls.as_ref()).ok()?;
    match engine.exposed(image).await {
        Exposed::Ports(ports) => Some(ports),
        _ => None,
    }
}

/// Has the engine at `host` (see [`crate::Config::host`]) tell which ports the images of these services expose. Of images
/// that it does not have nothing is known afterwards either. Takes seconds at most; the future may be dropped.
///
/// # Errors
/// A sentence, if the engine does not answer.
pub async fn look_at_images(host: &str, descriptions: &mut [Description]) -> Result<(), String> {
    let engine = Engine::connect(Some(host), None).map_err(|error| error.to_string())?;
    engine.ping(PING_TIMEOUT).await.map_err(|error| error.to_string())?;
    Images::default().fill(&engine, descriptions, &ToldImages::new()).await;
    for description in descriptions {
        if matches!(description.ports.exposed, Exposed::NotAsked | Exposed::Unknown(_)) {
            description.ports.exposed = Exposed::Unseen;
        }
    }
    Ok(())
}

/// For an engine to say that it is there.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Images asked about at the same time.
const AT_ONCE: usize = 8;
