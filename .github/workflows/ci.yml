name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests use Debian 12's packages, and start Docker daemons in network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /tmp --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: apt-get update && apt-get install -y docker.io kmod && rustup component add clippy rustfmt
      # The runner does not load this module. Without it, Swarm cannot create docker_gwbridge, and its tasks do not start.
      - run: modprobe br_netfilter
      # A cgroup that has processes cannot pass its controllers on to the cgroups of a nested Docker daemon.
      - name: Enable nested cgroups
        run: |
          cd /sys/fs/cgroup
          mkdir -p job
          for process in $(tr '\n' ' ' <cgroup.procs); do echo "$process" >job/cgroup.procs || true; done
          sed 's/[^ ]\+/+&/g' cgroup.controllers >cgroup.subtree_control
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: |
            ~/.cache/roo/target
            /usr/local/cargo/registry
          key: test-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-${{ github.sha }}
          restore-keys: |
            test-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}-
            test-
      - run: .ci/run
      # Also after a failure, so that the next attempt does not compile the dependencies again.
      - uses: actions/cache/save@v5
        if: ${{ !cancelled() && steps.cache.outcome == 'success' && steps.cache.outputs.cache-hit != 'true' }}
        with:
          path: |
            ~/.cache/roo/target
            /usr/local/cargo/registry
          key: ${{ steps.cache.outputs.cache-primary-key }}
