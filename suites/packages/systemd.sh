#!/usr/bin/env bash
# Boots Debian with systemd in a container without a network, and runs service.sh in it.
# shellcheck source=suites/packages/lib.sh
. "$(dirname "$0")/lib.sh"

root=$WORK/root
mkdir "$root"
tar -xf "$DEBIAN" -C "$root"
cp suites/packages/{lib,service}.sh "$root"
cp "$WORK"/dist/quorate_*.deb "$root/quorate.deb"
systemd-id128 new >"$root/etc/machine-id"
echo "127.0.0.1 localhost" >"$root/etc/hosts"
cat >"$root/etc/systemd/system/check.service" <<EOF
[Unit]
SuccessAction=poweroff-force
FailureAction=poweroff-force
[Service]
Type=oneshot
ExecStart=/bin/bash /service.sh
StandardOutput=file:/check.log
EOF

# The container's systemd takes over the control groups in which it starts, so it gets new ones.
groups=()
name=quorate-packages-$(systemd-id128 new)
for hierarchy in /sys/fs/cgroup{,/unified,/systemd}; do
  if [[ -e $hierarchy/cgroup.procs ]]; then
    mkdir "$hierarchy/$name"
    groups+=("$hierarchy/$name")
  fi
done
((${#groups[@]})) || fail "systemd needs control groups, but none are mounted in /sys/fs/cgroup"
trap 'find "${groups[@]}" -depth -type d -exec rmdir {} +' EXIT

mount -t tmpfs none /run
(
  for group in "${groups[@]}"; do
    echo 0 >"$group/cgroup.procs"
  done
  exec timeout 300 systemd-nspawn --quiet --boot --directory="$root" --register=no --keep-unit \
    --private-network --resolv-conf=off --link-journal=no --console=pipe systemd.unit=check.service
) </dev/null >"$WORK/boot.log" 2>&1 || true

cat "$root/check.log" || fail "systemd did not boot: $(cat "$WORK/boot.log")"
[[ -e $root/passed ]] || fail "the Debian package has failed under systemd"
