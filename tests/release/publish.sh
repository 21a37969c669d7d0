#!/usr/bin/env bash
# Runs the scripts of the release workflow against a registry on loopback: `tests/release/publish.sh BINARY`, on amd64.
# GitHub's CLI is a mock, and the arm64 files are stand-ins.
set -euxo pipefail
binary=$(realpath "$1")
misc=$(realpath "$(dirname "$0")/../../misc")
version=$("$binary" version | awk '{ print $2 }')
work=$(mktemp -d)
cd "$work"
export PATH=$work/bin:$PATH DOCKER_CONFIG=$work/docker GH_REPO=Owner/Roo DPKG_DEB_COMPRESSOR_TYPE=none ROO_GZIP_LEVEL=1

install -D /dev/stdin bin/gh <<END
#!/bin/sh
echo "\$*" >>"$work/gh.log"
[ "\$2" != view ] || grep -q '^release create' "$work/gh.log"
END

echo "{version: 0.1, http: {addr: '127.0.0.1:0'}, storage: {filesystem: {rootdirectory: $work/registry}}}" >registry.yml
docker-registry serve registry.yml >registry.log 2>&1 &
server=$!
image=

clean_up() {
  kill "$server" || true
  [ -z "$image" ] || docker image rm "${image%:*}" "$image"{,-amd64,-arm64} || true
  rm -rf "$work"
}
trap clean_up EXIT
until registry=$(grep -oP 'listening on \K[0-9.:]+' registry.log); do
  kill -0 "$server"
  sleep 0.2
done
image=$registry/owner/roo:$version

IMAGE=$registry/$GH_REPO "$misc/dist.sh" "$binary" dist
"$misc/release/check-dist.sh" dist

echo "nothing is published while an architecture is missing"
if "$misc/release/publish.sh" dist || [ -e gh.log ] || [ -e registry ]; then exit 1; fi

# Docker 20.10 ignores `import --platform`, so this writes the image archive itself.
tar --create --file layer.tar registry.yml
layer=sha256:$(sha256sum layer.tar | cut -c 1-64)
jq -n --arg layer "$layer" '{architecture: "arm64", os: "linux", rootfs: {type: "layers", diff_ids: [$layer]}}' >config.json
jq -n --arg image "$image" '[{Config: "config.json", RepoTags: [$image], Layers: ["layer.tar"]}]' >manifest.json
tar --create --gzip --file "dist/roo-$version-linux-arm64.image.tar.gz" manifest.json config.json layer.tar
touch "dist/roo-$version-linux-arm64.tar.gz" "dist/roo_${version}_arm64.deb"

echo "a second run publishes the same release"
"$misc/release/publish.sh" dist
"$misc/release/publish.sh" dist
[ "$(grep -c "^release create v$version " gh.log)" = 1 ]
for file in dist/*; do grep -q "^release upload .* ${file##*/}" gh.log; done
(cd dist && sha256sum --check --strict SHA256SUMS)

echo "the registry has both architectures under the version"
[ "$(docker manifest inspect --insecure "$image" | jq -r '.manifests[].platform.architecture' | xargs)" = "amd64 arm64" ]
[ "$(docker run --rm --pull always --network none "$image" version)" = "$("$binary" version)" ]
echo "1 passed, 0 failed"
