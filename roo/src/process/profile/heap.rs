//! Heap profiles with Go's four sample types, from jemalloc's dumps.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use flate2::read::GzDecoder;
use jemalloc_pprof::{StackProfile, WeightedStack};
use prost::Message;

use super::format::Profile;
use super::{ProfileError, failed, proto};
use crate::task::spawn_blocking;

/// In the order of Go's heap profiles.
const SAMPLE_TYPES: [(&str, &str); 4] =
    [("alloc_objects", "count"), ("alloc_space", "bytes"), ("inuse_objects", "count"), ("inuse_space", "bytes")];

/// The sample type that viewers show by default.
#[derive(Clone, Copy)]
pub(crate) enum HeapView {
    /// Bytes allocated since the start, freed or not.
    Allocated = 1,
    /// Bytes in use.
    InUse = 3,
}

/// The allocations since [`start`](super::start), or their change during the next `window`.
pub(crate) async fn heap(view: HeapView, window: Option<Duration>) -> Result<Profile, ProfileError> {
    let mut dump = Dump::take().await?;
    if let Some(window) = window {
        tokio::time::sleep(window).await;
        dump = Dump::take().await?.minus(&dump);
    }
    spawn_blocking(move || dump.symbolize(view, window)).await.map_err(failed)?
}

struct Dump {
    /// The mean number of bytes between two samples.
    period: i64,
    /// Estimates for [`SAMPLE_TYPES`] by return addresses, root first.
    stacks: BTreeMap<Vec<usize>, [i64; 4]>,
}

impl Dump {
    async fn take() -> Result<Dump, ProfileError> {
        let control =
            jemalloc_pprof::PROF_CTL.as_ref().ok_or_else(|| failed("the allocator was built without profiling"))?;
        let mut control = control.clone().lock_owned().await;
        let read = move || {
            let text = io::read_to_string(control.dump().map_err(failed)?).map_err(failed)?;
            Dump::parse(&text).ok_or_else(|| failed("the allocator's dump has an unknown format"))
        };
        spawn_blocking(read).await.map_err(failed)?
    }

    /// Reads the format that jemalloc(3) describes under "Heap profile format".
    fn parse(text: &str) -> Option<Dump> {
        let mut lines = text.lines().map(str::trim);
        let period = lines.next()?.strip_prefix("heap_v2/")?.parse().ok()?;
        let mut stacks = BTreeMap::new();
        while let Some(line) = lines.next() {
            let Some(addresses) = line.strip_prefix('@') else { continue };
            let address = |word: &str| usize::from_str_radix(word.trim_start_matches("0x"), 16).ok();
            let addresses = addresses.split_whitespace().rev().map(address).collect::<Option<_>>()?;
            let counts = lines.next()?.strip_prefix("t*:")?.split_whitespace();
            let counts: Vec<f64> = counts.filter_map(|word| word.trim_matches([':', '[', ']']).parse().ok()).collect();
            let [live_objects, live_bytes, objects, bytes] = counts[..] else { return None };
            let (all, live) = (estimate(objects, bytes, period), estimate(live_objects, live_bytes, period));
            stacks.insert(addresses, [all.0, all.1, live.0, live.1]);
        }
        Some(Dump { period, stacks })
    }

    fn minus(mut self, earlier: &Dump) -> Dump {
        for (stack, before) in &earlier.stacks {
            let values = self.stacks.entry(stack.clone()).or_default();
            values.iter_mut().zip(before).for_each(|(value, before)| *value -= before);
        }
        self.stacks.retain(|_, values| *values != [0; 4]);
        self
    }

    fn symbolize(self, view: HeapView, window: Option<Duration>) -> Result<Profile, ProfileError> {
        let mut profile = resolve(self.stacks.keys().cloned())?;
        for (sample, values) in profile.sample.iter_mut().zip(self.stacks.values()) {
            sample.value = values.to_vec();
        }
        let types = SAMPLE_TYPES.map(|names| profile.add_value_type(names));
        profile.default_sample_type = types[view as usize].ty;
        profile.sample_type = types.to_vec();
        profile.period = self.period;
        profile.duration_nanos = window.map_or(0, |window| window.as_nanos() as i64);
        Ok(Profile::new(profile).without_leaves(is_allocator))
    }
}

/// A line with the address and its function for each of `addresses`, as Go's `/debug/pprof/symbol` answers.
pub(crate) async fn symbols(addresses: Vec<usize>) -> Result<String, ProfileError> {
    let return_addresses = addresses.into_iter().map(|address| address.saturating_add(1)).collect();
    let lines = move || Ok(Profile::new(resolve([return_addresses])?).symbols());
    spawn_blocking(lines).await.map_err(failed)?
}

/// A profile with a sample for each stack of return addresses, in their order, but without its values.
fn resolve(stacks: impl IntoIterator<Item = Vec<usize>>) -> Result<proto::Profile, ProfileError> {
    let mut profile = StackProfile::default();
    for addrs in stacks {
        profile.push_stack(WeightedStack { addrs, weight: 0.0 }, None);
    }
    let gzipped = profile.to_pprof(SAMPLE_TYPES[0], ("space", "bytes"), None);
    let mut encoded = Vec::new();
    GzDecoder::new(gzipped.as_slice()).read_to_end(&mut encoded).map_err(failed)?;
    proto::Profile::decode(encoded.as_slice()).map_err(failed)
}

/// The objects and bytes that sampled ones stand for: an object of `size` is sampled with `1 - e^(-size / period)`.
fn estimate(objects: f64, bytes: f64, period: i64) -> (i64, i64) {
    if objects == 0.0 || bytes == 0.0 {
        return (0, 0);
    }
    let probability = 1.0 - (-bytes / objects / period as f64).exp();
    ((objects / probability).round() as i64, (bytes / probability).round() as i64)
}

/// Whether a function belongs to jemalloc or Rust's `alloc`. Without these, flat values belong to their callers, as in Go.
fn is_allocator(function: &str) -> bool {
    match function.trim_start_matches('<').split_once("::") {
        Some((library, _)) => matches!(library, "alloc" | "tikv_jemallocator" | "__rustc"),
        None => ["alloc", "prof_", "memalign"].iter().any(|part| function.contains(part)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = "heap_v2/524288\n  t*: 3: 9 [4: 9]\n@ 0xb 0xa\n  t*: 1: 67108864 [2: 134217728]\n  \
                        t0: 1: 67108864 [2: 134217728]\n@ 0xc 0xa\n  t*: 0: 0 [1: 64]\n\nMAPPED_LIBRARIES:\n";

    #[test]
    fn small_samples_stand_for_many_objects_and_large_ones_for_themselves() {
        let dump = Dump::parse(DUMP).expect("a valid dump");
        assert_eq!(dump.stacks[&vec![0xa, 0xb]], [2, 128 << 20, 1, 64 << 20]);
        assert_eq!(dump.stacks[&vec![0xa, 0xc]], [8193, 524_320, 0, 0]);
    }

    #[test]
    fn a_difference_has_only_the_stacks_that_changed() {
        let later = Dump::parse(&DUMP.replace("t*: 1: 67108864", "t*: 0: 0")).expect("a valid dump");
        let change = later.minus(&Dump::parse(DUMP).expect("a valid dump"));
        assert_eq!(change.stacks, BTreeMap::from([(vec![0xa, 0xb], [0, 0, -1, -(64 << 20)])]));
    }
}
