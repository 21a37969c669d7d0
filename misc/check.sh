#!/usr/bin/env bash
# Checks what no compiler looks at: shell scripts parse and pass shellcheck, the dependency graph has one TLS stack.
set -euo pipefail
cd "$(dirname "$0")/.."

# shellcheck source=misc/needs.sh
. misc/needs.sh

count=0
for script in misc/*.sh .ci/run; do
  bash -n "$script"
  count=$((count + 1))
done

if ! may_skip || available "the shell scripts' linter" shellcheck; then
  shellcheck --external-sources misc/{apt,arm64,build-cost,check-tag,deb,dist,fuzz,image,install-apps,isolate,needs,parts,preflight,rootfs,rustc-wrapper,soak,strip,test,verify}.sh \
    misc/deb/{postinst,prerm} tests/e2e/installer/check.sh tests/{podman,shipped}/*.sh
  count=$((count + 1))
fi

if ! may_skip || available "the Python linter" python; then
  "$tools/python/bin/ruff" check --no-cache --quiet tests
  "$tools/python/bin/ruff" format --no-cache --quiet --check tests
  "$tools/python/bin/python" -B -m doctest tests/bench/network/verdict.py
  count=$((count + 3))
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

for crate in ring openssl-sys native-tls; do
  if cargo tree --locked --workspace --edges normal,build -i "$crate" 2>/dev/null | grep -q .; then
    echo "$crate is in the dependency graph; rustls over aws-lc-rs is the only TLS stack" >&2
    exit 1
  fi
  count=$((count + 1))
done
echo "$count passed, 0 failed"
