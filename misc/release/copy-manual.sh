#!/usr/bin/env bash
# Copies the manual and the files that it links to, with their paths, so that its links hold: `misc/release/copy-manual.sh DIRECTORY`.
set -euo pipefail

mkdir -p "${1:?usage: misc/release/copy-manual.sh DIRECTORY}"
out=$(realpath "$1")
cd "$(dirname "$0")/../.."

cp -R --parents --no-preserve=mode LICENSE-* {README,ARCHITECTURE,BENCHMARKS,CHANGELOG,CONTRIBUTING,SECURITY}.md docs {misc,tests,tests/fixtures}/README.md \
  Dockerfile roo-docker-compose.yml misc/{compose.yaml,haproxy.cfg,keepalived.conf,monitoring,screenshot.png} "$out"
