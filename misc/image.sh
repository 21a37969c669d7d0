#!/usr/bin/env bash
# Builds the image of Roo: FROM scratch, nothing pulled, no network.
#
#   misc/image.sh BINARY TAG      for example: misc/image.sh target/release/roo roo:latest
#
# misc/rootfs.sh assembles its files.
set -euo pipefail

die() { echo "image: $*" >&2; exit 1; }

[ $# = 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
binary=$1 tag=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

"$here/misc/build/preflight.sh" image

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
context=$work/context
"$here/misc/rootfs.sh" "$binary" "$context/rootfs"

# The last stage of the Dockerfile, with these files in place of the build stage.
sed -e '/^FROM .* AS build$/,/^$/d' -e 's|^COPY --from=build /rootfs/|COPY rootfs/|' "$here/Dockerfile" >"$context/Dockerfile"
version=$("$context/rootfs/usr/bin/roo" version | awk '{ print $2 }')
revision=$(git -C "$here" rev-parse --short HEAD 2>/dev/null || echo unknown)
before=$(docker image inspect --format '{{.Id}}' "$tag" 2>/dev/null || true)
# The classic builder needs no plugin and no other image; BuildKit would want either.
# Input and output are pipes, since Docker's snap cannot open the host's /tmp.
log=$(tar --create --directory "$context" --owner=0 --group=0 Dockerfile rootfs |
  DOCKER_BUILDKIT=${DOCKER_BUILDKIT:-0} docker build --quiet --network none --tag "$tag" \
    --build-arg "VERSION=${version:-dev}" --build-arg "REVISION=$revision" - 2>&1) || die "docker build failed: $log"

# The image that bore the tag until now would stay without a name.
if [ -n "$before" ] && [ "$(docker image inspect --format '{{len .RepoTags}}' "$before" 2>/dev/null)" = 0 ]; then
  docker image rm "$before" >/dev/null 2>&1 || true # a container may still use it
fi

docker run --rm --network none --read-only --no-healthcheck "$tag" version >/dev/null ||
  die "the program does not start inside the image"
# The size that Docker reports depends on its version and image store.
size=$(du --summarize --bytes "$context/rootfs" | cut -f 1)
printf 'image: %s, %d.%d MB\n' "$tag" $((size / 1000000)) $((size / 100000 % 10))
