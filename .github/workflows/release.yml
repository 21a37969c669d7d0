name: Release

on:
  push:
    tags: ["v*"]
  # A run by hand tests, builds and checks everything, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tag:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: misc/release/check-tag.sh "$GITHUB_REF_NAME"
        if: github.ref_type == 'tag'

  test:
    needs: tag
    uses: ./.github/workflows/ci.yml

  dist:
    needs: tag
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      # The binary needs a glibc as new as the one it was built with, so it is built in the Dockerfile's image.
      # `make pgo` runs as root, because the training installs packages and creates a network namespace.
      - run: >-
          docker run --rm --privileged --init --volume "$PWD:/src" --workdir /src
          "$(sed -n 's/^ARG BUILD_IMAGE=//p' Dockerfile)"
          sh -c 'git config --global safe.directory /src && make pgo'
      - run: sudo chown -R "$(id -u):$(id -g)" target
      # The image takes its C library and CA roots from this host.
      - run: sudo apt-get update && sudo apt-get install --yes libc6 libgcc-s1 ca-certificates
      - run: misc/dist.sh target/pgo/roo target/dist
        env:
          IMAGE: ghcr.io/${{ github.repository }}
          DEBEMAIL: ${{ vars.MAINTAINER_EMAIL }}
      - run: misc/release/check-dist.sh target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [tag, test, dist]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      # One after the other, because both have the stack and Compose files.
      - uses: actions/download-artifact@v7
        with:
          name: ubuntu-24.04
          path: target/dist
      - uses: actions/download-artifact@v7
        with:
          name: ubuntu-24.04-arm
          path: target/dist
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - run: misc/release/publish.sh target/dist
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
