#!/usr/bin/env bash
# Installs the Debian package as docs/deploy.md describes, and tests its unit. systemd.sh runs this
# script in a container.
# shellcheck source=suites/packages/lib.sh
. /lib.sh
trap '[[ -e /passed ]] || journalctl --unit=quorate --lines=20 --no-pager' EXIT
config=/etc/quorate/quorate.yaml

# has PROPERTY VALUE
has() {
  [[ $(systemctl show --property="$1" --value quorate) == "$2" ]]
}

apt-get install --yes --no-install-recommends -qq /quorate.deb >/dev/null
has ActiveState inactive || fail "the package has started the service"
cp $config /packaged.yaml
echo "backup-url: file:///var/tmp/archive" >>$config
systemctl enable --now --quiet quorate
expect OK quorate put greeting hello

systemctl restart quorate
expect hello quorate get greeting
passed "the service keeps its data through a restart"

# A sandbox option must not change what a configured path means.
quorate backup wait >/dev/null
systemctl stop quorate
quorate backup verify /var/tmp/archive >/dev/null
passed "a backup in /var/tmp outlives the service"

# A missing file can appear later, so the member tries again.
mv $config /configured.yaml
systemctl start --no-block quorate
eventually has SubState auto-restart
mv /configured.yaml $config
eventually has ActiveState active

# A restart cannot help with an unknown flag, or with a data directory that the member rejects.
systemctl stop quorate
override=/etc/systemd/system/quorate.service.d/flag.conf
printf '[Service]\nExecStart=\nExecStart=/usr/bin/quorate node --no-such-flag\n' | install -D -m 644 /dev/stdin $override
systemctl daemon-reload
systemctl start --no-block quorate
eventually has ExecMainStatus 2
eventually has SubState failed
rm $override
systemctl daemon-reload

echo damaged >/var/lib/quorate/default/identity
cp /var/lib/quorate/default/identity /var/lib/quorate/default/identity.copy
systemctl start --no-block quorate
eventually has ExecMainStatus 4
eventually has SubState failed
passed "systemd restarts the member only if that can help"

# dpkg would ask at the next upgrade about a configuration file that a script has edited.
cp /packaged.yaml $config
/var/lib/dpkg/info/quorate.postinst configure 0.2.0
cmp /packaged.yaml $config

apt-get purge --yes -qq quorate >/dev/null 2>&1
[[ -d /var/lib/quorate/default/wal ]] || fail "removing the package has deleted the data"
passed "an upgrade leaves the configuration file alone, and a removal keeps the data"
touch /passed
