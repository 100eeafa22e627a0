#!/usr/bin/env bash
# Runs the Dockerfile's image and the Compose file with Podman, as docs/deploy.md describes. It then
# publishes the release files in $WORK/dist to a registry, and starts the published Compose file.
#
# It runs in its own network namespace, so the ports are free and no other registry can be reached.
# shellcheck source=suites/packages/lib.sh
. "$(dirname "$0")/lib.sh"
use_private_storage
mount -t tmpfs none /run
ip link set lo up
# Without udev, Podman's bridge can take the MAC address of each container that joins it. Unless the
# kernel announces that, an earlier container cannot reach the DNS server for about 40 seconds.
echo 1 >/proc/sys/net/ipv4/conf/default/arp_notify
# crun rejects a machine that has both versions of control groups. Podman must not create any.
mount -t cgroup2 none /sys/fs/cgroup
mount -o remount,bind,ro /sys/fs/cgroup
quorate=$WORK/quorate

# describe IMAGE: prints the settings of an image, its users, and each file's type, mode and owner.
describe() {
  local root
  root=$(podman image mount "$1")
  podman image inspect "$1" --format '{{json .Config}}' |
    jq --sort-keys 'del(.Labels["io.buildah.version"])'
  find "$root" -mindepth 1 -printf '%P %y %m %U:%G %l\n' | sort
  cat "$root/etc/passwd" "$root/etc/group"
  # The two builds can have different versions of the CA roots.
  grep --max-count=1 'BEGIN CERTIFICATE' "$root/etc/ssl/certs/ca-certificates.crt"
}

compare_images() {
  local built
  built=$(describe "docker.io/$IMAGE")
  podman tag "docker.io/$IMAGE" localhost/dockerfile

  podman load --quiet --input "$WORK"/dist/quorate-image-*.tar >/dev/null
  diff <(echo "$built") <(describe "docker.io/$IMAGE") ||
    fail "the images of the Dockerfile (<) and of 'cargo xtask image' (>) differ"

  podman tag localhost/dockerfile "docker.io/$IMAGE"
  passed "the Dockerfile and 'cargo xtask image' build the same image"
}

start_one_member() {
  podman run --detach --pull=never --name quorate --publish 127.0.0.1:2379:2379 \
    --volume quorate:/etcd-data "docker.io/$IMAGE" /usr/local/bin/etcd --data-dir=/etcd-data \
    --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://localhost:2379 >/dev/null
  eventually "$quorate" endpoint-health
}

try_image() {
  start_one_member
  expect OK podman exec quorate quorate put greeting hello

  podman rm --force quorate >/dev/null
  start_one_member
  expect hello "$quorate" get greeting

  podman rm --force quorate >/dev/null
  passed "a member in the image keeps its data in a volume"
}

# compose FILE ARGUMENT...
compose() {
  DOCKER_HOST=unix:///run/podman.sock timeout 120 "$COMPOSE" --progress=quiet --file "$@"
}

# try_compose FILE
try_compose() {
  compose "$1" up --detach --wait
  expect OK "$quorate" put --endpoints=localhost:2389 greeting hello

  compose "$1" down
  compose "$1" up --detach --wait
  for port in 2379 2389 2399; do
    expect hello "$quorate" get --endpoints="localhost:$port" greeting
  done

  compose "$1" down --volumes
}

# Podman leaves the health checks to timers of systemd, which does not run here.
run_health_checks() {
  while sleep 0.5; do
    podman ps --quiet --filter health=starting | xargs -r -n 1 podman healthcheck run || true
  done >/dev/null 2>&1
}

try_published_files() {
  local repository=127.0.0.1:5000/team/quorate out=$WORK/publish
  "$CRANE" registry serve --address 127.0.0.1:5000 2>/dev/null &
  eventually "$CRANE" catalog 127.0.0.1:5000
  CARGO_TARGET_DIR=$WORK "$XTASK" publish --image "$repository" --url https://downloads.example "$WORK/dist"

  (cd "$out" && sha256sum --check --quiet SHA256SUMS)
  "$HELM" template quorate "$out"/quorate-operator-*.tgz >"$WORK/rendered.yaml"
  for manifest in "$WORK/rendered.yaml" "$out/install.yaml"; do
    grep --quiet "image: \"\?$repository:${IMAGE#*:}" "$manifest" || fail "$manifest lacks the operator's image"
    grep --quiet "default: $repository$" "$manifest" || fail "$manifest lacks the members' image"
  done

  podman rmi --all --force >/dev/null
  try_compose "$out/compose.yaml"
  passed "the published files name the image that was pushed, and Compose pulls it"
}

compare_images
try_image

podman system service --time=0 unix:///run/podman.sock 2>"$WORK/podman.log" &
eventually test -S /run/podman.sock
run_health_checks &
try_compose deploy/compose/compose.yaml
passed "the Compose file starts three members, which keep their data"

try_published_files
