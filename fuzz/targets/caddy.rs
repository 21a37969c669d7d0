#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| roo_import::fuzz::caddy(input));
