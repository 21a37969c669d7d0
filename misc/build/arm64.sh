#!/usr/bin/env bash
# Cross-builds Roo for arm64 Linux and prints the path of the binary.
#
#   misc/build/arm64.sh [PROFILE]      default: release
#
# It uses the Rust toolchain on PATH if that has the target (`rustup target add aarch64-unknown-linux-gnu`). Otherwise
# it unpacks Debian's rustc-web into ~/.cache/roo/tools; the installed packages and dpkg's architectures do not change.
set -euo pipefail
cd "$(dirname "$0")/../.."

die() { echo "arm64: $*" >&2; exit 1; }

readonly target=aarch64-unknown-linux-gnu toolchain=$HOME/.cache/roo/tools/rust-arm64
profile=${1:-release}
directory=${CARGO_TARGET_DIR:-$PWD/target}/arm64

unpack_debian_toolchain() (
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  cd "$work"
  mkdir -p lists/partial
  # Package lists of its own, so that the system need not know arm64.
  apt=(apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o APT::Architectures::=arm64
    -o "APT::Sandbox::User=$(id -un)")
  "${apt[@]}" update || true # a third-party source may lack arm64
  "${apt[@]}" download rustc-web libstd-rust-web-dev libstd-rust-web-dev:arm64 ||
    die "cannot download Debian's rustc-web: run 'rustup target add $target' instead"
  # rustc's libraries have versions in their package names.
  "${apt[@]}" download "$(dpkg-deb --field libstd-rust-web-dev_*_arm64.deb Depends | grep -o 'libstd-rust-web-[0-9.]*')"
  "${apt[@]}" download "$(dpkg-deb --field libstd-rust-web-[0-9]*.deb Depends | grep -o 'libllvm[0-9]*')"
  for package in *.deb; do dpkg-deb --extract "$package" root; done
  cat >root/rustc <<'END'
#!/bin/sh
usr=$(dirname "$0")/usr
LD_LIBRARY_PATH=$usr/lib:$usr/lib/$(uname -m)-linux-gnu${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH} exec "$usr/bin/rustc" --sysroot "$usr" "$@"
END
  chmod +x root/rustc
  root/rustc --version || die "Debian's rustc does not start: install the libraries that it lacks"
  mkdir -p "${toolchain%/*}"
  rm -rf "$toolchain"
  mv root "$toolchain"
)

misc/install.sh arm64 >&2
if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
  [ -x "$toolchain/rustc" ] || unpack_debian_toolchain >&2
  export RUSTC=$toolchain/rustc
fi

ROO_COMMIT=$(git rev-parse --short HEAD 2>/dev/null || echo unknown) \
  CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
  cargo build --locked -p roo --profile "$profile" --target "$target" --target-dir "$directory"
echo "$directory/$target/${profile/#dev/debug}/roo"
