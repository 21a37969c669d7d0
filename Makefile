# What people run. `make` builds, `make run` starts, `make test` checks.

CARGO ?= cargo
BIN := target/release/roo
IMAGE ?= roo:latest

.PHONY: preflight build run test test-all soak fuzz corpus lint verify fix api-reference docs notices image deb dist arm64 swarm-test bench bench-crowds bench-failures bench-machines bench-network bench-proxy bench-kv bench-dashboard clean

build: export RUSTC_WRAPPER ?= $(CURDIR)/misc/rustc-wrapper.sh
build:
	ROO_COMMIT=$$(git rev-parse --short HEAD 2>/dev/null || echo unknown) $(CARGO) build --release --locked -p roo
	misc/strip.sh $(BIN) $(BIN).stripped && mv $(BIN).stripped $(BIN)

run:
	$(CARGO) build --profile quick --locked -p roo
	exec target/quick/roo dev

# `make test PARTS="e2e corpus"` runs some parts: see CONTRIBUTING.md.
test:
	misc/test.sh $(PARTS)

test-all:
	misc/test.sh $(or $(PARTS),--all)

# Long repetitions and the other swarm scenarios. `make soak PARTS="chaos swarm"` runs some parts: see CONTRIBUTING.md.
soak: export ROO_BIN = $(CURDIR)/$(BIN)
soak: build
	misc/soak.sh $(PARTS)

# Coverage-guided fuzzing, for ROO_FUZZ_SECONDS per target. `make fuzz TARGETS="qpack path"` runs some: see docs/internals/testing.md.
fuzz:
	misc/fuzz.sh $(TARGETS)

# The corpus of hostile messages, through nginx and HAProxy as well.
corpus:
	misc/install.sh bench
	$(CARGO) test --locked --workspace --test corpus -- --ignored --nocapture

# Regenerates docs/reference/api.md from the YAML files in roo/src/. Needs the Python tools that `make test-all` installs.
api-reference:
	~/.cache/roo/tools/python/bin/python -B tests/e2e/openapi/reference.py

# Renders the manual as a website in target/manual.
docs:
	misc/install.sh docs
	misc/website.sh target/manual

# Regenerates misc/THIRD-PARTY-NOTICES, after a change of the dependencies.
notices:
	misc/install.sh notices
	PATH="$$HOME/.cache/roo/tools/cargo-bundle-licenses/bin:$$PATH" RUST_LOG=error misc/notices.py

lint:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings

# What CI runs, plus API documentation, dependency licences, advisories and the crates' released items. Changes no file; `make fix` does.
verify: lint
	misc/verify.sh
	$(MAKE) test
	misc/test.sh --rest

fix:
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

image:
	@misc/preflight.sh rust image
	$(MAKE) build
	misc/image.sh $(BIN) $(IMAGE)

deb:
	@misc/preflight.sh rust deb
	$(MAKE) build
	misc/deb.sh $(BIN) target/deb

# The files of a release: a tarball, the Debian package, an image archive, the stack and Compose files, and checksums.
dist:
	@misc/preflight.sh rust deb image
	$(MAKE) build
	misc/dist.sh $(BIN) target/dist $(IMAGE)

# Cross-builds the binary for arm64 Linux.
arm64:
	misc/arm64.sh

swarm-test: image
	misc/swarm-test.sh

bench: bench-failures bench-machines
	$(CARGO) bench --locked -p roo-tests --bench peers

# Slow visitors of Roo, nginx and Caddy in small containers. Needs Docker. For one row: OPTIONS="pages-128 --proxies Roo".
bench-crowds: image
	misc/install.sh bench
	python3 -B tests/bench/crowds.py $(IMAGE) $(OPTIONS)

# Failing applications behind Roo, nginx, HAProxy and Caddy. For example OPTIONS="--proxies Roo --rate 200 --instances 10".
bench-failures: build
	misc/install.sh bench
	misc/isolate.sh ~/.cache/roo/tools/python/bin/python -B tests/bench/failures/main.py $(OPTIONS)

# A failing machine behind fixed A records, keepalived, HAProxy and DNS failover. Needs root.
bench-machines: build
	misc/install.sh bench
	ROO_BIN=$(BIN) python3 -B tests/e2e/failover/machines.py bench

# Page loads and transfers over emulated links. Needs root. For one row: OPTIONS="chromium/theme/h2/slow --proxies Roo".
bench-network: $(if $(ROO_BIN),,build)
	misc/install.sh bench
	python3 -B tests/bench/network/main.py $(OPTIONS)

# Ordinary traffic through the binary OLD and through this build. Needs root. For some rows: ROWS="paused/near/*".
.PHONY: compare
compare:
	@test -x "$(OLD)" || { echo "OLD='$(OLD)' is no executable file. Run: make compare OLD=path/to/roo" >&2; exit 2; }
	$(if $(ROO_BIN),,$(MAKE) build)
	misc/install.sh test
	~/.cache/roo/tools/python/bin/python -B tests/bench/network/compare.py "$(OLD)" "$(or $(ROO_BIN),$(BIN))" "$(or $(ROWS),*)"

# The proxy alone, beside nginx, HAProxy, Traefik and Caddy.
bench-proxy: build
	misc/install.sh bench
	$(CARGO) bench --locked -p roo-tests --bench peers -- proxy everyday visitors application http3 memory access-log instructions names

# The store alone, beside etcd.
bench-kv: build
	misc/install.sh bench
	$(CARGO) bench --locked -p roo-tests --bench peers -- store cluster scale

# The dashboard's load time in Chromium, and the size and speed of 30 days of traffic.
bench-dashboard: build
	misc/install.sh test
	misc/isolate.sh ~/.cache/roo/tools/python/bin/python -B tests/bench/dashboard.py $(BIN)

# Every target that compiles first checks the system, the toolchain and the path.
build run test test-all fuzz corpus lint fix notices arm64: preflight
preflight:
	@misc/preflight.sh rust

clean:
	$(CARGO) clean
