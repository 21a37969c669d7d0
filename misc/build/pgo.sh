#!/usr/bin/env bash
# Builds Roo with profile-guided optimisation (PGO). `make pgo` calls this script in the root of the workspace.
#
#   misc/build/pgo.sh OUTPUT COMMAND...
#
# The script builds an instrumented binary, and runs COMMAND with that binary's path in ROO_BIN. Each process of the binary that
# exits normally adds its counts to a profile. A second build uses the profile, and is written to OUTPUT.
set -euo pipefail
here=$(dirname "$0")

# shellcheck source=misc/testing/needs.sh
. "$here/../testing/needs.sh"

# The build fails unless the compiler finds frequently called functions in each of these crates.
readonly trained_crates=(roo_proxy roo_kv)

# By default, LLVM optimises for size all code outside the 95 % of the counts that are highest. Loops over large bodies have most
# of those counts, so the code for a PHP request or a handshake would be among the rest. With these options, only code that the
# training does not run is optimised for size, and code within 99.9 % of the counts is treated as frequently called.
readonly llvm_options=(-Cllvm-args=-pgso-cold-code-only -Cllvm-args=-profile-summary-cutoff-hot=999000)

die() { echo "$*" >&2; exit 1; }

[ $# -ge 2 ] || die "usage: misc/build/pgo.sh OUTPUT COMMAND..."
output=$1
training=("${@:2}")
profdata=$(find_llvm_profdata) || die "llvm-profdata of rustc's LLVM $(rustc_llvm_version) is missing. Run: misc/install.sh pgo"
[ ! -v CARGO_ENCODED_RUSTFLAGS ] || die "CARGO_ENCODED_RUSTFLAGS would replace the flags for the profile: unset it, and put your flags in RUSTFLAGS"
# The training opens over 2,000 connections, and a login shell allows only 1,024 files.
ulimit -Sn hard
[ "$(ulimit -n)" -ge 8192 ] || die "the training needs 8192 open files, and the hard limit is $(ulimit -n): raise it, as with docker run --ulimit nofile=65536"
host=$(rustc --print host-tuple)
target=$(${CARGO:-cargo} metadata --no-deps --format-version 1 | grep -oP '"target_directory":"\K[^"]+')
work=$target/pgo
built=$target/$host/release/roo

# build FLAG...: with `--target`, the flags do not apply to build scripts, and target/release/roo stays as it is.
# RUSTFLAGS replaces `build.rustflags` of a cargo configuration, so your own flags must be in that variable.
build() {
  # CARGO may have arguments, as in `cargo +stable`.
  RUSTFLAGS="${RUSTFLAGS:+$RUSTFLAGS }$*" ${CARGO:-cargo} build --release --locked -p roo --target "$host"
}

# If this build fails, no binary or profile of an earlier build may remain in its place.
rm -rf "$output" "$work/raw" "$work/roo.profdata"
mkdir -p "$work/raw" "$(dirname "$output")"

echo "PGO: building the instrumented binary"
build -Cprofile-generate

echo "PGO: training"
# `%m` makes all processes of the binary add their counts to one file.
ROO_BIN=$built LLVM_PROFILE_FILE=$work/raw/%m.profraw "${training[@]}" || die "the training failed: ${training[*]}"
compgen -G "$work/raw/*.profraw" >/dev/null || die "the training wrote no profile: it must run \$ROO_BIN, and let that program exit normally"
"$profdata" merge --output "$work/roo.profdata" "$work"/raw/*.profraw

echo "PGO: building with the profile"
build "-Cprofile-use=$work/roo.profdata" "${llvm_options[@]}" "-Clink-arg=-Wl,-Map=$work/roo.map"

# rustc accepts a profile that matches no function. LLVM puts each function that is frequent in the profile into a section
# `.text.hot.NAME`, so the linker's map shows whether the profile was applied.
for crate in "${trained_crates[@]}"; do
  count=$(grep -c "\.text\.hot\._.*$crate" "$work/roo.map") ||
    die "the profile matches no frequently called function of $crate: the training must run that crate's code in \$ROO_BIN"
  echo "PGO: $count functions of $crate are optimised as frequently called"
done

"$here/shrink.sh" "$built" "$output"
echo "PGO: wrote $output"
