#!/bin/sh
# Functions for the cases. Each case runs in an empty directory, beside the shared certificates.

C=http://127.0.0.1:$PORT
P=http://127.0.0.1:$((PORT + 1))
CS=https://127.0.0.1:$PORT
PS=https://127.0.0.1:$((PORT + 1))
export C P CS PS

# serve FLAG...: starts a member. A later flag overrides an earlier one.
serve() {
  exec ./etcd --name m --data-dir data --listen-client-urls "$C" --advertise-client-urls "$C" \
    --listen-peer-urls "$P" --initial-advertise-peer-urls "$P" "$@"
}

# serve_tls NAME FLAG...: starts a member that presents the certificate NAME to clients.
serve_tls() {
  name=$1
  shift
  serve --listen-client-urls "$CS" --advertise-client-urls "$CS" \
    --cert-file "../$name.crt" --key-file "../$name.key" "$@"
}

# serve_mutual CA FLAG...: starts a member that requires client certificates of this CA.
serve_mutual() {
  ca=$1
  shift
  serve_tls server --client-cert-auth --trusted-ca-file "../$ca.crt" "$@"
}

# serve_env NAME=VALUE...: starts a member that is configured only by variables.
serve_env() {
  exec env ETCD_NAME=m ETCD_DATA_DIR=data ETCD_LISTEN_CLIENT_URLS="$C" \
    ETCD_ADVERTISE_CLIENT_URLS="$C" ETCD_LISTEN_PEER_URLS="$P" \
    ETCD_INITIAL_ADVERTISE_PEER_URLS="$P" "$@" ./etcd
}

# config LINE...: prints a configuration file that ends with these lines.
config() {
  printf '%s\n' 'name: m' 'data-dir: data' "listen-client-urls: $C" "listen-peer-urls: $P" \
    "initial-advertise-peer-urls: $P" "initial-cluster: m=$P" "$@"
}

# serve_file LINE...: starts a member with such a file.
serve_file() {
  config "$@" >config.yaml
  exec ./etcd --config-file config.yaml
}

# put [FLAG...]: writes a key with etcdctl. The default endpoint is the plaintext one.
put() {
  [ $# != 0 ] || set -- --endpoints "$C"
  "$ETCDCTL" --command-timeout "${TIMEOUT:-20s}" put a b "$@"
}

# put_as NAME: writes a key with the client certificate NAME.
put_as() {
  put --endpoints "$CS" --cacert ../ca.crt --cert "../$1.crt" --key "../$1.key"
}

# try_as NAME: the same, for a write that is expected to be rejected.
try_as() {
  "$QUORATE" put a b --endpoints "$CS" --cacert ../ca.crt --cert "../$1.crt" --key "../$1.key"
}

# both_put CA: writes a key with etcdctl and with our client, both of which trust this CA.
both_put() {
  put --endpoints "$CS" --cacert "../$1.crt" &&
    "$QUORATE" put a b --timeout 20s --endpoints "$CS" --cacert "../$1.crt"
}
