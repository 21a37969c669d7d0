#!/usr/bin/env bash
# Tests misc/build/pgo.sh with a program of a few lines in place of Roo. misc/check.sh runs this test.
set -euo pipefail
pgo=$(realpath "$(dirname "$0")/../../misc/build/pgo.sh")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
unset CARGO_TARGET_DIR

mkdir src
printf '[package]\nname = "roo"\nversion = "0.0.0"\nedition = "2024"\n' >Cargo.toml
cat >src/main.rs <<'EOF'
mod roo_proxy {
    #[inline(never)]
    pub fn serve(number: u32) -> u32 {
        number.rotate_left(3)
    }
}

mod roo_kv {
    #[inline(never)]
    pub fn write(number: u32) -> u32 {
        number.swap_bytes()
    }
}

fn main() {
    for argument in std::env::args().skip(1) {
        let work = match argument.as_str() {
            "proxy" => roo_proxy::serve,
            "store" => roo_kv::write,
            _ => return,
        };
        for number in 0..100_000 {
            std::hint::black_box(work(number));
        }
    }
    println!("done");
}
EOF
cargo generate-lockfile --offline --quiet
echo 'fn main() {}' | rustc -Cprofile-generate -o other -

fail() { cat log >&2; echo "tests/release/pgo.sh: $*" >&2; exit 1; }

# refused TRAINING MESSAGE
refused() {
  if "$pgo" out/roo bash -c "$1" >log 2>&1; then fail "the build succeeds after the training '$1'"; fi
  grep -qF "$2" log || fail "the training '$1' does not fail with '$2'"
  [ ! -e out/roo ] || fail "a binary remains after the training '$1'"
}

# The scripts that train are in single quotes, because pgo.sh sets ROO_BIN for them.
# shellcheck disable=SC2016
{
  "$pgo" out/roo bash -c '"$ROO_BIN" proxy store' >log 2>&1 || fail "the build fails after a complete training"
  [ "$(out/roo proxy)" = "done" ] || fail "the binary does not run"
  if compgen -G '*.profraw' >/dev/null; then fail "the binary is still instrumented"; fi

  # Each of these follows a successful build, so it also shows that the earlier profile and binary are not reused.
  refused './other' "matches no frequently called function of roo_proxy"
  refused '"$ROO_BIN" proxy' "matches no frequently called function of roo_kv"
  refused 'true' "the training wrote no profile"
  refused '"$ROO_BIN" proxy store; false' "the training failed"
  CARGO_ENCODED_RUSTFLAGS='' refused '"$ROO_BIN" proxy store' "put your flags in RUSTFLAGS"

  CARGO_BUILD_TARGET_DIR=elsewhere "$pgo" out/roo bash -c '"$ROO_BIN" proxy store' >log 2>&1 || fail "another target directory fails"
}
