//! The output formats of a profile: gzipped profile.proto, folded stacks, and Go's text format for heaps.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Read;

use flate2::Compression;
use flate2::read::GzEncoder;
use prost::Message;

use super::proto::{self, Function, Line, Location, Mapping, Sample};

/// A profile in which every location has a function.
pub(crate) struct Profile(proto::Profile);

impl Profile {
    /// The IDs of locations and functions in `profile` must be their positions, counted from 1.
    pub(super) fn new(mut profile: proto::Profile) -> Profile {
        let mut locations = std::mem::take(&mut profile.location);
        for location in &mut locations {
            location.mapping_id = 1;
            // `go tool pprof` would ask `/debug/pprof/symbol` for an address without a name, and has no token.
            if location.line.is_empty() {
                let name = profile.add_string(&format!("{:#x}", location.address));
                let id = profile.function.len() as u64 + 1;
                profile.function.push(Function { id, name, ..Function::default() });
                location.line.push(Line { function_id: id, line: 0 });
            }
        }
        profile.location = locations;
        let filename = profile.add_string("roo");
        profile.mapping = vec![Mapping { id: 1, memory_limit: u64::MAX, filename, has_functions: true }];
        Profile(profile)
    }

    /// Removes the innermost frames of each stack for as long as `is_hidden` holds for their function.
    pub(super) fn without_leaves(mut self, is_hidden: fn(&str) -> bool) -> Profile {
        let mut samples = std::mem::take(&mut self.0.sample);
        for sample in &mut samples {
            let is_shown = |id: &u64| self.location(*id).line.iter().any(|line| !is_hidden(self.name(line)));
            let hidden = sample.location_id.iter().position(is_shown).unwrap_or(0);
            sample.location_id.drain(..hidden);
        }
        self.0.sample = samples;
        self
    }

    /// What `go tool pprof` reads.
    pub(crate) fn gzipped(&self) -> Vec<u8> {
        let (encoded, mut gzipped) = (self.0.encode_to_vec(), Vec::new());
        GzEncoder::new(encoded.as_slice(), Compression::fast()).read_to_end(&mut gzipped).expect("reading from memory");
        gzipped
    }

    /// One line per stack, for flame graphs: the frames from the root, joined by `;`, and the value of the default sample
    /// type. Values below 1 are left out.
    pub(crate) fn folded(&self) -> String {
        let types = &self.0.sample_type;
        let column = types.iter().position(|one| one.ty == self.0.default_sample_type).unwrap_or(types.len() - 1);
        let mut stacks: BTreeMap<String, i64> = BTreeMap::new();
        for sample in &self.0.sample {
            let thread = sample.label.iter().map(|label| self.string(label.str));
            let names = thread.chain(self.frames(sample).rev().map(|(_, line)| self.name(line)));
            // Array types have a semicolon in their name.
            let names: Vec<String> = names.map(|name| name.replace(';', ",")).collect();
            *stacks.entry(names.join(";")).or_default() += sample.value[column];
        }
        stacks.iter().filter(|(_, value)| **value > 0).map(|(stack, value)| format!("{stack} {value}\n")).collect()
    }

    /// A heap profile as Go writes it for `?debug=1`, the most bytes in use first.
    pub(crate) fn heap_text(&self) -> String {
        let counts = |values: &[i64]| format!("{}: {} [{}: {}]", values[2], values[3], values[0], values[1]);
        let mut samples: Vec<&Sample> = self.0.sample.iter().collect();
        samples.sort_by_key(|sample| Reverse((sample.value[3], sample.value[1])));
        let totals = [0, 1, 2, 3].map(|column| samples.iter().map(|sample| sample.value[column]).sum());
        // Go writes twice the sampling period. The values are estimates already, and a period of 1 keeps readers from scaling them.
        let mut text = format!("heap profile: {} @ heap/2\n", counts(&totals));
        for sample in samples {
            let addresses = sample.location_id.iter().map(|id| format!(" {:#x}", self.location(*id).address));
            text += &format!("{} @{}\n", counts(&sample.value), addresses.collect::<String>());
            for (address, line) in self.frames(sample) {
                text += &format!("#\t{address:#x}\t{}", self.name(line));
                match self.string(self.function(line).filename) {
                    "" => text.push('\n'),
                    file => text += &format!("\t{file}:{}\n", line.line),
                }
            }
            text.push('\n');
        }
        text
    }

    /// Each address with the outermost function there. The first line tells `go tool pprof` that there are symbols.
    pub(super) fn symbols(&self) -> String {
        let line =
            |location: &Location| Some(format!("{:#x} {}\n", location.address, self.name(location.line.last()?)));
        std::iter::once("num_symbols: 1\n".to_owned()).chain(self.0.location.iter().filter_map(line)).collect()
    }

    /// The frames of a sample with their addresses, innermost first, inlined functions included.
    fn frames<'a>(&'a self, sample: &'a Sample) -> impl DoubleEndedIterator<Item = (u64, &'a Line)> {
        let locations = sample.location_id.iter().map(|id| self.location(*id));
        locations.flat_map(|location| location.line.iter().map(|line| (location.address, line)))
    }

    fn location(&self, id: u64) -> &Location {
        &self.0.location[id as usize - 1]
    }

    fn function(&self, line: &Line) -> &Function {
        &self.0.function[line.function_id as usize - 1]
    }

    fn name(&self, line: &Line) -> &str {
        self.string(self.function(line).name)
    }

    fn string(&self, index: i64) -> &str {
        &self.0.string_table[index as usize]
    }
}
