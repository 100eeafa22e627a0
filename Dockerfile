# syntax=docker/dockerfile:1
# Builds the Quorate image. It contains one static binary, for members and for the operator.
#   docker build -t quorate/quorate:0.4.0 .
# The image has CA roots for backups over HTTPS, but no shell and no libraries. It runs as a numeric
# non-root user and supports a read-only root file system. A member needs only its data directory.
# `cargo xtask image` builds an equivalent image without a container engine, and the end-to-end tests use
# that one. `cargo xtask packages` builds this file with buildah, and compares the two.

FROM rust:1.100.1-slim-bookworm AS build
RUN apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates gcc libc6-dev && \
    rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
ENV RUSTFLAGS="-Ctarget-feature=+crt-static"
# With --target, the flags do not apply to build scripts and macros, which must link dynamically.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    target="$(rustc -vV | sed -n 's/^host: //p')" && \
    cargo build --locked --release --package quorate --target "$target" && \
    RUSTFLAGS= cargo xtask notices /image/usr/share/doc/quorate && \
    mkdir -p /image/usr/local/bin /image/etc/ssl/certs /image/tmp && \
    chmod 1777 /image/tmp && \
    install -d -o 65532 -g 65532 /image/etcd-data /image/var/lib/etcd /image/var/lib/quorate && \
    cp "target/$target/release/quorate" /image/usr/local/bin/quorate
RUN ! readelf --program-headers /image/usr/local/bin/quorate | grep -q INTERP && \
    install -D -m 644 /usr/share/doc/ca-certificates/copyright /image/usr/share/doc/ca-certificates/copyright && \
    ln -s quorate /image/usr/local/bin/etcd && \
    cat /usr/share/ca-certificates/mozilla/*.crt > /image/etc/ssl/certs/ca-certificates.crt && \
    echo 'quorate:x:65532:65532:quorate:/:/sbin/nologin' > /image/etc/passwd && \
    echo 'quorate:x:65532:' > /image/etc/group

FROM scratch
ARG VERSION=0.4.0
LABEL org.opencontainers.image.title="quorate"
LABEL org.opencontainers.image.description="A replicated key-value store that speaks the etcd v3 API, and its Kubernetes operator"
LABEL org.opencontainers.image.licenses="Apache-2.0"
LABEL org.opencontainers.image.version=$VERSION
COPY --from=build /image/ /
ENV PATH=/usr/local/bin
EXPOSE 2379 2380 2381 2382
USER 65532:65532
WORKDIR /var/lib/etcd
ENTRYPOINT ["/usr/local/bin/quorate"]
CMD ["/usr/local/bin/etcd"]
