# `docker build -t roo:latest .` compiles Roo inside BUILD_IMAGE and needs no Rust toolchain on the host.
# `make image` compiles on the host and uses only the last stage.

# Needs Rust 1.100, a C compiler, make, binutils and a CA bundle.
ARG BUILD_IMAGE=rust:1.100-bookworm
# Roo brings its own C library. Use a base without glibc, such as busybox:musl, to add a shell for DNS hooks.
ARG RUNTIME_IMAGE=scratch

FROM ${BUILD_IMAGE} AS build
ARG PROFILE=release
ARG REVISION=unknown
WORKDIR /src
COPY . .
# The image takes its C library and CA roots from this stage, and BUILD_IMAGE may be months old.
# This step follows COPY, so that Docker repeats it for every new version of the source.
RUN if command -v apt-get >/dev/null; then \
      apt-get update && apt-get install --yes --no-install-recommends libc6 libgcc-s1 ca-certificates; \
    fi
RUN ROO_COMMIT="$REVISION" RUSTC_WRAPPER=/src/misc/build/rustc-wrapper.sh cargo build --locked --profile "$PROFILE" -p roo \
 && misc/build/shrink.sh "target/$PROFILE/roo" target/roo \
 && bash misc/rootfs.sh target/roo /rootfs \
 && rm -rf target

FROM ${RUNTIME_IMAGE}
ARG VERSION=dev
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Roo" \
      org.opencontainers.image.description="A Raft-clustered HTTPS reverse proxy with ACME, for Docker Swarm and beyond" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
COPY --from=build /rootfs/ /
ENV PATH=/usr/bin:/bin ROO_DATA_DIR=/data
VOLUME /data
# HTTP, HTTPS, the API, Raft: publish the first two only.
EXPOSE 80 443 443/udp 6299 6300
# Checks liveness, not quorum. Swarm kills unhealthy tasks, so the check must fail for at least three minutes.
HEALTHCHECK --interval=3s --timeout=30s --start-period=60s --retries=60 CMD ["/usr/bin/roo", "healthcheck", "--timeout", "10s"]
ENTRYPOINT ["/usr/bin/roo"]
CMD ["run"]
