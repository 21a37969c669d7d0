#!/usr/bin/env bash
# Builds the image of Roo: FROM scratch, nothing pulled, no network.
#
#   misc/image.sh BINARY TAG      for example: misc/image.sh target/release/roo roo:latest
#
# misc/rootfs.sh assembles its files.
set -euo pipefail

readonly size_max=${ROO_IMAGE_BYTES_MAX:-$((100 * 1000 * 1000))} # a debug build needs more

die() { echo "image: $*" >&2; exit 1; }

[ $# = 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
binary=$1 tag=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

command -v docker >/dev/null || die "docker is missing: install it (Debian: docker.io)"
docker version --format '{{.Server.Version}}' >/dev/null 2>&1 || die "no Docker engine answers: start it, or set DOCKER_HOST"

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
DOCKER_BUILDKIT=${DOCKER_BUILDKIT:-0} docker build --quiet --network none --tag "$tag" \
  --build-arg "VERSION=${version:-dev}" --build-arg "REVISION=$revision" "$context" >"$work/log" 2>&1 ||
  { cat "$work/log" >&2; die "docker build failed"; }

# The image that bore the tag until now would stay without a name.
if [ -n "$before" ] && [ "$(docker image inspect --format '{{len .RepoTags}}' "$before")" = 0 ]; then
  docker image rm "$before" >/dev/null 2>&1 || true # a container may still use it
fi

docker run --rm --network none --read-only --no-healthcheck "$tag" version >/dev/null ||
  die "the program does not start inside the image"
size=$(docker image inspect --format '{{.Size}}' "$tag")
printf 'image: %s, %d.%d MB\n' "$tag" $((size / 1000000)) $((size / 100000 % 10))
[ "$size" -le "$size_max" ] || die "that is over the limit of $((size_max / 1000000)) MB"
