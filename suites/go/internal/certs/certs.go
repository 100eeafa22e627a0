// Package certs reads the certificates that suites/support/src/certificates.rs creates.
package certs

import (
	"crypto/tls"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"suites/internal/must"
)

// Client returns the settings for mutual TLS with the files in dir.
func Client(dir string) *tls.Config {
	files := transport.TLSInfo{
		TrustedCAFile: filepath.Join(dir, "ca.crt"),
		CertFile:      filepath.Join(dir, "client.crt"),
		KeyFile:       filepath.Join(dir, "client.key"),
	}
	return must.Get(files.ClientConfig())
}
