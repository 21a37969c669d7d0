#!/usr/bin/env bash
# Checks what no compiler looks at: shell scripts parse and pass shellcheck, the dependency graph has one TLS stack.
set -euo pipefail
cd "$(dirname "$0")/.."

# shellcheck source=misc/testing/needs.sh
. misc/testing/needs.sh

count=0
for script in misc/*.sh misc/*/*.sh .ci/run; do
  bash -n "$script"
  count=$((count + 1))
done

if ! may_skip || available "the shell scripts' linter" shellcheck; then
  shellcheck --external-sources misc/{dist,image,isolate,parts,rootfs,soak,test}.sh misc/*/*.sh \
    misc/deb/{postinst,prerm,postrm} tests/e2e/{installer,package}/*.sh tests/{podman,release,shipped}/*.sh
  count=$((count + 1))
fi

if ! may_skip || available "the Python linter and type check" python; then
  "$tools/python/bin/ruff" check --no-cache --quiet tests
  "$tools/python/bin/ruff" format --no-cache --quiet --check tests
  "$tools/python/bin/python" -B -m doctest tests/bench/network/verdict.py
  "$tools/python/bin/ruff" check --no-cache --quiet --config tests/ruff.toml misc/*/*.py
  "$tools/python/bin/ruff" format --no-cache --quiet --check --config tests/ruff.toml misc/*/*.py
  "$tools/python/bin/python" -m mypy --strict --cache-dir=/dev/null misc/*/*.py
  count=$((count + 6))
fi

# These come from conda-forge, which misc/install.sh uses only if micromamba is there.
export PATH=$tools/biome/bin:$tools/typescript/bin:$tools/actionlint/bin:$PATH
if available "the workflows' linter" actionlint; then
  actionlint .github/workflows/*.yml
  count=$((count + 1))
fi
if available "the dashboard's linter and type check" biome typescript; then
  (cd roo/src/features/dashboard && biome ci --error-on-warnings . && CONDA_PREFIX=$tools/typescript tsc --project .)
  count=$((count + 2))
fi

if available "the test of the profile-guided build" llvm-profdata; then
  tests/release/pgo.sh
  count=$((count + 1))
fi

for crate in ring openssl-sys native-tls; do
  if cargo tree --locked --workspace --edges normal,build -i "$crate" 2>/dev/null | grep -q .; then
    echo "$crate is in the dependency graph; rustls over aws-lc-rs is the only TLS stack" >&2
    exit 1
  fi
  count=$((count + 1))
done

linked=$(cargo tree --locked -p roo --edges normal,no-proc-macro --prefix none --format '{p}: {l}' |
  sed -n 's/ (\*)$//; s/^\([^ ]*\) v[^ ]*:/\1:/p' | sort -u)
if grep -vxFf misc/THIRD-PARTY-NOTICES <<<"$linked" >&2; then
  echo "misc/THIRD-PARTY-NOTICES lacks these crates: run make notices" >&2
  exit 1
fi
count=$((count + 1))

echo "$count passed, 0 failed"
