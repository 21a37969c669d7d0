#!/usr/bin/env bash
# Renders the manual as a website with a search, by mdBook: `misc/website/website.sh DIRECTORY`. It replaces the directory's content.
set -euo pipefail
out=$(realpath --canonicalize-missing "${1:?usage: misc/website/website.sh DIRECTORY}")
cd "$(dirname "$0")/../.."

book=$(mktemp -d)
trap 'rm -rf "$book"' EXIT

# The sections of the manual's index with the pages that each links to, and then the pages outside docs/.
outline() {
  printf '%s\n' README.md docs/README.md
  grep -oP '^#\K# .*|\]\(\K\w[^):#]*\.md' docs/README.md | sed '/^#/!s|^|docs/|'
  printf '%s\n' {ARCHITECTURE,BENCHMARKS,CHANGELOG,CONTRIBUTING,SECURITY}.md {misc,tests,tests/fixtures}/README.md
}

# mdBook's table of contents, which may list a page only once.
summary() {
  local line
  echo '# Summary'
  outline | awk '!seen[$0]++' | while read -r line; do
    case $line in
      '#'*) printf '\n%s\n\n' "$line" ;;
      *) echo "- [$(grep -m 1 -oP '^# \K.*' "$line")]($line)" ;;
    esac
  done
}

misc/release/copy-manual.sh "$book/src"
cp misc/website/book.{toml,css} "$book"
install -D -m 644 roo/src/features/dashboard/assets/logo.svg "$book/theme/favicon.svg"
summary >"$book/src/SUMMARY.md"
PATH=$HOME/.cache/roo/tools/mdbook/bin:$PATH mdbook build "$book" --dest-dir "$out"

# CSS cannot select an element by its text, so the names of labels get a class. The names of fields may break after a dot.
mark_labels='s|<code>(roo\.[^ <]+</code>)|<code class="label">\1|g'
mark_dots=':next; s|(<td><code>([a-z_]+\.<wbr>)*[a-z_]+\.)([a-z])|\1<wbr>\3|; t next'
find "$out" -name '*.html' -exec sed -i -E -e "$mark_labels" -e "$mark_dots" {} +
echo "open $out/index.html"
