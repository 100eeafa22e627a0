# shellcheck shell=bash
# Shared by the scripts of `cargo xtask packages`, which starts each one as root, in the repository's
# root, and in its own mount and PID namespaces. No mount or process outlives a script.
#
# WORK is the scratch directory of one run, and DEBIAN an archive of a minimal Debian with systemd.
set -euo pipefail

fail() {
  echo "packages: $*" >&2
  exit 1
}

passed() {
  echo "packages: $*"
}

# expect TEXT COMMAND...: fails unless the command succeeds and prints this line.
expect() {
  local wanted=$1 printed
  shift
  printed=$("$@") || fail "'$*' failed: $printed"
  grep --quiet --fixed-strings --line-regexp -- "$wanted" <<<"$printed" ||
    fail "'$*' printed '$printed' instead of '$wanted'"
}

# eventually COMMAND...: repeats the command until it succeeds, for up to a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "'$*' still fails after a minute: $("$@" 2>&1)"
    sleep 0.2
  done
}

# Keeps the images, containers and networks of Podman and buildah apart from the machine's own.
use_private_storage() {
  export CONTAINERS_STORAGE_CONF=$WORK/storage.conf CONTAINERS_CONF=$WORK/containers.conf
  export CONTAINERS_REGISTRIES_CONF=$WORK/registries.conf TMPDIR=$WORK
  mkdir -p /var/lib/containers
  mount -t tmpfs none /var/lib/containers

  cat >"$CONTAINERS_STORAGE_CONF" <<EOF
[storage]
driver = "overlay"
graphroot = "$WORK/storage"
runroot = "/var/lib/containers/run"
EOF
  cat >"$CONTAINERS_CONF" <<EOF
[containers]
cgroups = "disabled"
default_ulimits = []
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "crun"
[network]
network_backend = "netavark"
network_config_dir = "/var/lib/containers/networks"
EOF
  cat >"$CONTAINERS_REGISTRIES_CONF" <<EOF
[[registry]]
location = "127.0.0.1:5000"
insecure = true
EOF
}
