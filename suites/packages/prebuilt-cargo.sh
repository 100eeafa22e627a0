#!/bin/sh
# Stands in for cargo in the Dockerfile, so that the rest of it can be built for every commit.
set -eu

for last; do :; done
case "$1 $2" in
  "build --locked") install -D /prebuilt/quorate "target/$last/release/quorate" ;;
  "xtask notices") install -D -m 644 -t "$last" /prebuilt/notices/* ;;
  *) echo "unexpected command: cargo $*" >&2 && exit 1 ;;
esac
