#!/bin/sh
# Creates the certificates of the cases in the current directory, as common openssl recipes do.

SAN=subjectAltName=IP:127.0.0.1
USUAL="$SAN\nextendedKeyUsage=serverAuth,clientAuth"

# key NAME TYPE
key() {
  case $2 in
    P-*) openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key" ;;
    rsa:*) openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:${2#rsa:}" -out "$1.key" ;;
    *) openssl genpkey -algorithm "$2" -out "$1.key" ;;
  esac
}

# self_signed NAME KEY_TYPE [OPTION...]
self_signed() {
  name=$1
  key "$name" "$2"
  shift 2
  openssl req -x509 -key "$name.key" -out "$name.crt" -subj "/CN=$name" -days 2 "$@"
}

# issue NAME KEY_TYPE CA EXTENSIONS [OPTION...]: without extensions, OpenSSL 3.0 creates version 1.
issue() {
  name=$1 ca=$3 extensions=$4
  key "$name" "$2"
  shift 4
  if [ -n "$extensions" ]; then
    printf '%b\n' "$extensions" >extensions
    set -- -extfile extensions "$@"
  fi
  openssl req -new -key "$name.key" -subj "/CN=$name" -out request
  openssl x509 -req -in request -CA "$ca.crt" -CAkey "$ca.key" -days 2 -out "$name.crt" "$@"
}

self_signed ca P-256
self_signed other-ca P-256
self_signed ca521 P-521
self_signed self P-256 -addext "$SAN"
issue server P-256 ca "$USUAL"
issue rsa rsa:2048 ca "$USUAL"
issue ed25519 ed25519 ca "$USUAL"
issue p521 P-521 ca "$USUAL"
issue of-ca521 P-384 ca521 "$USUAL"
issue v1 P-256 ca ''
issue marked-ca P-256 ca "$SAN\nbasicConstraints=critical,CA:TRUE"
issue only-marked-ca P-256 ca 'basicConstraints=CA:TRUE'
issue chained-v1 P-256 marked-ca ''
cat marked-ca.crt >>chained-v1.crt

issue v1-expired P-256 ca '' -days -1
issue v1-foreign P-256 other-ca ''
issue marked-ca-expired P-256 ca 'basicConstraints=CA:TRUE' -days -1
issue marked-ca-for-servers P-256 ca 'basicConstraints=CA:TRUE\nextendedKeyUsage=serverAuth'
issue marked-ca-misnamed P-256 ca 'basicConstraints=CA:TRUE\nsubjectAltName=DNS:a.invalid'
issue of-expired-ca P-256 marked-ca-expired "$USUAL"
issue of-leaf P-256 server "$USUAL"
issue of-v1 P-256 v1 "$USUAL"
cat v1.crt >>of-v1.crt
issue sha1 P-256 ca "$USUAL" -sha1
issue sha512 P-256 ca "$USUAL" -sha512
issue rsa1024 rsa:1024 ca "$USUAL"

# Another key signs with the name of the trusted CA.
self_signed impostor P-256 -subj /CN=ca
issue v1-forged P-256 impostor ''
issue marked-ca-forged P-256 impostor 'basicConstraints=CA:TRUE\nauthorityKeyIdentifier=none'
