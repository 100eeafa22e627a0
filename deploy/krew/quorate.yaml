# `cargo xtask krew` makes the archive, and a copy of this file with the words in capitals filled in.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: quorate
spec:
  version: vVERSION
  shortDescription: Look after Quorate clusters
  description: |
    Says whether a KvCluster is healthy and what to do, opens its console, runs every client verb
    with the right certificate, and asks its operator to restart, replace or recover members.
  platforms:
    - selector:
        matchLabels: {os: SYSTEM, arch: MACHINE}
      uri: ARCHIVE
      sha256: DIGEST
      bin: kubectl-quorate
