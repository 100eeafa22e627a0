#!/usr/bin/env bash
# Builds the Dockerfile with buildah, and leaves the binary of the image in $WORK/quorate.
#
# No registry is used, so the base image is Debian with this machine's Rust toolchain. If PREBUILT
# names a directory with a static `quorate` and its `notices`, cargo only copies those.
# shellcheck source=suites/packages/lib.sh
. "$(dirname "$0")/lib.sh"
use_private_storage
export BUILDAH_ISOLATION=chroot

base=$(buildah from scratch)
buildah add --quiet "$base" "$DEBIAN" /
buildah config --env PATH=/stand-in:/toolchain/bin:/usr/sbin:/usr/bin "$base"
volumes=(--volume "$(rustc --print=sysroot):/toolchain:ro")

if [[ -n ${PREBUILT:-} ]]; then
  volumes+=(--volume "$PREBUILT:/prebuilt:ro")
  buildah copy --quiet "$base" suites/packages/prebuilt-cargo.sh /stand-in/cargo
else
  cargo fetch --locked --quiet
  volumes+=(--volume "${CARGO_HOME:-$HOME/.cargo}:/cargo")
  buildah config --env CARGO_HOME=/cargo --env CARGO_NET_OFFLINE=true "$base"
fi

# The build fails if the Dockerfile names another version than the pinned one.
toolchain=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
buildah commit --quiet --rm "$base" "docker.io/library/rust:$toolchain-slim-bookworm" >/dev/null
buildah bud --pull-never --format=docker "${volumes[@]}" --tag "docker.io/$IMAGE" . >"$WORK/build.log" 2>&1 ||
  fail "the Dockerfile does not build: $(tail -n 30 "$WORK/build.log")"

cp "$(buildah mount "$(buildah from --pull-never "docker.io/$IMAGE")")/usr/local/bin/quorate" "$WORK/quorate"
buildah rm --all >/dev/null
passed "the Dockerfile builds"
