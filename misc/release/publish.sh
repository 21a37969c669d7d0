#!/usr/bin/env bash
# Publishes the files that misc/dist.sh wrote on amd64 and arm64: `misc/release/publish.sh DIRECTORY`.
# It pushes the image that the Compose file names, and then creates the GitHub release. A failed run can be repeated.
# Needs `docker login`, and GH_TOKEN and GH_REPO for `gh`.
set -euo pipefail
cd "${1:?usage: misc/release/publish.sh DIRECTORY}"

architectures=(amd64 arm64)
image=$(grep -oP 'ROO_IMAGE:-\K[^}]+' compose.yaml)
version=${image##*:}
source=${GITHUB_SERVER_URL:-https://github.com}/${GH_REPO:?set it to OWNER/REPOSITORY}/blob/v$version

files=(compose.yaml roo-docker-compose.yml)
for architecture in "${architectures[@]}"; do
  files+=("roo-$version-linux-$architecture"{,.image}.tar.gz "roo_${version}_$architecture.deb")
done
# This fails if a file is missing, before anything is published.
sha256sum "${files[@]}" >SHA256SUMS

for architecture in "${architectures[@]}"; do
  docker load --quiet <"roo-$version-linux-$architecture.image.tar.gz"
  docker tag "$image" "$image-$architecture"
  docker push --quiet "$image-$architecture"
done

# Unlike `docker push`, `docker manifest` needs a flag for a registry on loopback, which has no TLS.
options=()
[[ $image != 127.0.0.1:* ]] || options=(--insecure)
docker manifest create "${options[@]}" --amend "$image" "${architectures[@]/#/$image-}"
docker manifest push "${options[@]}" --purge "$image"

notes="The image for amd64 and arm64 is \`$image\`. The attached \`compose.yaml\` and \`roo-docker-compose.yml\` use it.

- [Which file to download]($source/docs/reference/packaging.md#release-files)
- [What to do before you upgrade]($source/CHANGELOG.md)"

# The release stays a draft until it has all its files.
gh release view "v$version" >/dev/null 2>&1 || gh release create "v$version" --draft --verify-tag --title "Roo $version" --notes "$notes"
gh release upload --clobber "v$version" "${files[@]}" SHA256SUMS
gh release edit "v$version" --draft=false
