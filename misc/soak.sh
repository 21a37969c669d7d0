#!/usr/bin/env bash
# Runs what takes too long for `make test`: `misc/soak.sh [PART...]`, or every part. With ROO_SOAK_MINUTES set, tests
# use their full numbers or run for that long; see the options.rs of each.
set -uo pipefail
cd "$(dirname "$0")/.." || exit

# shellcheck source=misc/parts.sh
. misc/parts.sh

export ROO_SOAK_MINUTES=${ROO_SOAK_MINUTES:-60} ROO_E2E_NAMES=${ROO_E2E_NAMES:-300} ROO_CHAOS_KILLS=${ROO_CHAOS_KILLS:-1000}

# Randomised tests take this seed instead of the fixed one of `make test`.
export ROO_SEED=${ROO_SEED:-$SRANDOM}
export PROPTEST_RNG_SEED=$ROO_SEED
echo "repeat with ROO_SEED=$ROO_SEED"

all="build units apps issuers years membership safety imports released shipped arm64 siege chaos swarm stack small podman counterparts publish website"

# The stack file on this machine's own Docker daemon.
stack() {
  if ! docker info >/dev/null 2>&1; then
    echo "no Docker daemon answers on this machine"
    return 77
  fi
  misc/image.sh "${ROO_BIN:-target/release/roo}" roo:test && misc/swarm-test.sh roo:test
}

# The image in containers with little memory, each under load for a twelfth of the soak's duration.
small() {
  if ! docker info >/dev/null 2>&1; then
    echo "no Docker daemon answers on this machine"
    return 77
  fi
  misc/image.sh "${ROO_BIN:-target/release/roo}" roo:test &&
    ~/.cache/roo/tools/python/bin/python -B tests/small/run.py roo:test $((ROO_SOAK_MINUTES * 5))
}

# The Compose tutorial on Debian's Podman.
podman_tutorial() {
  if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null && ! hash podman busybox 2>/dev/null; then
    misc/testing/apt.sh podman netavark aardvark-dns busybox-static || return
  fi
  tests/podman/run.sh "${ROO_BIN:-target/release/roo}" && echo "1 passed, 0 failed"
}

# Real CAs, name servers and an identity provider.
counterparts() {
  if [ "$(id -u)" != 0 ]; then
    echo "only root can create the namespaces of this part"
    return 77
  fi
  misc/install.sh counterparts && python3 -B tests/counterparts/run.py "${ROO_BIN:-target/release/roo}"
}

# build_release COMMIT: unpacks it in target/released/COMMIT, and builds target/released/COMMIT.bin.
build_release() {
  local commit=$1 dir=$PWD/target/released/$1
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "this clone lacks commit $commit"
    return 77
  fi
  [ ! -x "$dir.bin" ] || return 0
  # All releases share their compiled dependencies. Cargo rebuilds Roo's own crates only if their files are newer.
  mkdir -p "$dir" && git archive "$commit" | tar -x --touch -C "$dir" || return
  # The releases optimise these two for their own tests, which takes minutes.
  local unoptimised=(--config=profile.dev.package.roo-{kv,acme}.opt-level=0)
  (cd "$dir" && CARGO_INCREMENTAL=0 cargo build --locked --bin roo --target-dir ../target "${unoptimised[@]}") &&
    mv target/released/target/debug/roo "$dir.bin"
}

# beside COMMIT TESTS: builds a release, and runs the tests that start it beside the current binary.
beside() {
  build_release "$1" || return
  ROO_RELEASED_BIN=$PWD/target/released/$1.bin cargo_test --test e2e -- --ignored "$2"
}

# A rolling upgrade from the previous release, and the refusal of the release before that.
released() {
  beside 2f8da172 feature_level::rolling:: && beside 8d477b72 feature_level::skipped_release::
}

# The package under systemd and the image on a current Docker, each upgraded from the last release.
shipped() {
  local old=$PWD/target/released/2f8da172
  build_release 2f8da172 && tests/shipped/run.sh "${ROO_BIN:-target/release/roo}" "$old.bin" "$old"
}

# The release build, from nothing and on two cores, fits in 3,600 MB, and its binary keeps the limits for instructions.
build() {
  local dir=$PWD/target/cold
  rm -rf "$dir"
  CARGO_TARGET_DIR=$dir CARGO_BUILD_JOBS=2 misc/build/build-cost.sh 3600 make build BIN="$dir/release/roo" || return
  misc/install.sh bench && ROO_BIN=$dir/release/roo cargo_test --bench peers -- instructions && rm -rf "$dir"
}

# An arm64 node under qemu-user, in a cluster of x86-64 nodes.
arm64() {
  local binary
  if [ "$(uname -m)" != x86_64 ]; then
    echo "this part cross-builds on x86-64"
    return 77
  fi
  binary=$(misc/build/arm64.sh quick) || return
  ROO_ARM64_BIN=$binary cargo_test --test e2e -- --ignored arm64::
}

# The scripts of the release workflow, against a registry on loopback.
publish() {
  if [ "$(uname -m)" != x86_64 ] || ! docker info >/dev/null 2>&1; then
    echo "this part needs a Docker daemon on x86-64"
    return 77
  fi
  misc/install.sh release && tests/release/publish.sh "${ROO_BIN:-target/release/roo}"
}

run() {
  case $1 in
    build) build ;;
    units) cargo_test --lib --test behaviour --test issuing --test cluster ;;
    apps) misc/testing/install-apps.sh && cargo_test --test e2e -- --ignored --test-threads=1 apps:: ;;
    issuers) cargo_test --test e2e -- issuers issuance::first_mistakes:: --include-ignored --nocapture ;;
    years) cargo_test --test e2e -- --ignored --nocapture clocks::years:: ;;
    membership) cargo_test --test e2e -- --ignored membership:: ;;
    safety) cargo_test --test e2e -- --nocapture safety:: guards:: ;;
    imports) cargo_test --test e2e -- --nocapture proxy_files::difference:: ;;
    released) released ;;
    shipped) shipped ;;
    arm64) arm64 ;;
    siege) cargo_test --test siege -- --nocapture --test-threads=1 ;;
    chaos) cargo_test --test chaos -- --nocapture --test-threads=1 ;;
    swarm) can_run_swarm && cargo_test --test swarm ;;
    stack) stack ;;
    small) small ;;
    podman) podman_tutorial ;;
    counterparts) counterparts ;;
    publish) publish ;;
    website) make docs && misc/isolate.sh "$tools/python/bin/python" -B tests/release/website.py target/manual ;;
  esac
}

check_parts "$all" "$@"

part tools misc/install.sh test
read -ra parts <<<"${*:-$all}"
for name in "${parts[@]}"; do part "$name" run "$name"; done
summary
