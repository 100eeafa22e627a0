// The certificate chains of `cargo xtask compat certificates`.
//
// `chains create DIR` generates client chains with varied subjects, issuers and extensions.
// `chains connect DIR ENDPOINT` prints, for each chain, whether it is admitted and as which user.
package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log"
	"math/big"
	random "math/rand"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"suites/internal/must"
)

// Each user can read only the key with its name, except for root.
var users = []string{"root", "ada", "zoë"}

// The number of chains that combine several traits. Each trait is also tried alone.
const combinations = 250

// A trait changes one certificate. A name that ends in "!" means that only etcd may accept it.
type trait struct {
	name  string
	apply func(*x509.Certificate)
}

type chain struct {
	Name         string
	Certificates [][]byte
	Key          []byte
}

var traits = []trait{
	subject("CN=root,CN=ada", utf8("root"), utf8("ada")),
	subject("CN=ada,CN=root", utf8("ada"), utf8("root")),
	subject("CN=root+CN=ada", append(utf8("root"), utf8("ada")...)),
	subject("CN=root,an empty set,CN=ada!", utf8("root"), nil, utf8("ada")),
	subject("context-specific CN!", pkix.RelativeDistinguishedNameSET{{
		Type: []int{2, 5, 4, 3}, Value: asn1.RawValue{Class: 2, Tag: asn1.TagUTF8String, Bytes: []byte("root")},
	}}),
	subject("CN=root,CN=", utf8("root"), utf8("")),
	subject("CN=root with a NUL", utf8("root\x00")),
	subject("no CN"),
	subject("UTF-8 CN", utf8("zoë")),
	subject("Latin-1 CN", utf8("root"), commonName(asn1.TagT61String, "zo\xeb")),
	subject("BMP CN", utf8("root"), commonName(asn1.TagBMPString, "\x00z\x00o\x00\xeb")),
	subject("invalid UTF-8", utf8("\xff"), utf8("root")),
	subject("invalid PrintableString", commonName(asn1.TagPrintableString, "a_b"), utf8("root")),
	subject("UniversalString!", commonName(28, "\x00\x00\x00a"), utf8("root")),
	{"expired", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }},
	{"not yet valid", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }},
	{"revoked", func(c *x509.Certificate) { c.SerialNumber = revoked }},
	{"negative serial", func(c *x509.Certificate) { c.SerialNumber = negative }},
	{"CA:TRUE", func(c *x509.Certificate) { c.IsCA = true }},
	{"no basic constraints", func(c *x509.Certificate) { c.BasicConstraintsValid = false }},
	extension("CA:FALSE", 19, true, "3000"),
	extension("pathlen:0", 19, true, "30060101ff020100"),
	extension("pathlen:1", 19, true, "30060101ff020101"),
	{"digitalSignature", func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature }},
	purpose("clientAuth", x509.ExtKeyUsageClientAuth),
	purpose("serverAuth", x509.ExtKeyUsageServerAuth),
	purpose("codeSigning", x509.ExtKeyUsageCodeSigning),
	purpose("anyExtendedKeyUsage!", x509.ExtKeyUsageAny),
	extension("unknown extension", 99, false, "0500"),
	extension("unknown critical extension", 99, true, "0500"),
	extension("critical subject key ID", 14, true, "040101"),
	extension("critical issuerAltName", 18, true, "3003820161"),
	extension("malformed key usage", 15, false, "0500"),
	extension("malformed policies", 32, false, "0500"),
	extension("malformed CRL distribution points", 31, false, "0500"),
	extension("malformed authority key ID", 35, false, "0500"),
	extension("policy", 32, false, "3006300406022a03"),
	extension("critical policy!", 32, true, "3006300406022a03"),
	extension("repeated policy", 32, false, "300c300406022a03300406022a03"),
	extension("requireExplicitPolicy", 36, false, "3003800100"),
	extension("requireExplicitPolicy:2", 36, false, "3003800102"),
	extension("mapping from anyPolicy!", 33, false, "300c300a0604551d200006022a03"),
	alternative("DNS:a.example", false, 2, "a.example"),
	alternative("DNS:*.other!", false, 2, "*.other"),
	alternative("non-ASCII DNS name", false, 2, "zoë.example"),
	alternative("URI", false, 6, "spiffe://a.example/b"),
	alternative("URI with a space", false, 6, "https://a b/"),
	alternative("URI with an empty label", false, 6, "https://a..b/"),
	alternative("URI with a bad port", false, 6, "https://a:b/"),
	alternative("URI without a scheme", false, 6, "10.0.0.1:2379"),
	alternative("URI with a stray percent sign", false, 6, "https://a.example/?q=100%"),
	alternative("URN", false, 6, "urn:uuid:1"),
	alternative("email", false, 1, "ada@a.example"),
	alternative("email without a domain", false, 1, "ada"),
	alternative("IP:10.0.0.1", false, 7, "\x0a\x00\x00\x01"),
	alternative("short IP address", false, 7, "\x0a\x00\x00"),
	alternative("critical registeredID", true, 8, "\x2a\x03"),
	{"permits example", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example"} }},
	{"permits other", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"other"} }},
	{"excludes example", func(c *x509.Certificate) { c.ExcludedDNSDomains = []string{"example"} }},
	{"excludes 10/8", func(c *x509.Certificate) {
		c.ExcludedIPRanges = []*net.IPNet{{IP: net.IP{10, 0, 0, 0}, Mask: net.CIDRMask(8, 32)}}
	}},
	extension("empty name constraints", 30, false, "3000"),
	extension("critical registeredID constraint", 30, true, "3008a006300488022a03"),
	extension("constraint with a bad mask", 30, false, "300ea10c300a87080a000000ff00ff00"),
	extension("relative CRL distribution point", 31, false, "3010300ea00ca10a300806035504030c0178"),
	extension("invalid DNS constraint", 30, false, "300aa10830068204612e2e62"),
}

var (
	isName  = regexp.MustCompile("^(DNS|UR[IN]|IP|email)")
	revoked = big.NewInt(7)
	// Go does not write a negative serial number, so `issue` sets the sign bit of this one.
	negative = big.NewInt(0x7a7b7c7d7e)
)

func main() {
	if os.Args[1] == "create" {
		create(os.Args[2])
	} else {
		connect(os.Args[2], os.Args[3])
	}
}

func commonName(tag int, text string) pkix.RelativeDistinguishedNameSET {
	value := asn1.RawValue{Tag: tag, Bytes: []byte(text)}
	return pkix.RelativeDistinguishedNameSET{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: value}}
}

func utf8(text string) pkix.RelativeDistinguishedNameSET {
	return commonName(asn1.TagUTF8String, text)
}

func subject(name string, parts ...pkix.RelativeDistinguishedNameSET) trait {
	return trait{name, func(c *x509.Certificate) {
		// The organization keeps the names of the CAs distinct.
		unique := pkix.Name{Organization: c.Subject.Organization}.ToRDNSequence()
		c.RawSubject = must.Get(asn1.Marshal(append(unique, parts...)))
	}}
}

func purpose(name string, usage x509.ExtKeyUsage) trait {
	return trait{name, func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, usage) }}
}

// extension adds the extension 2.5.29.id. Two traits with one ID give a duplicate.
func extension(name string, id int, critical bool, der string) trait {
	added := pkix.Extension{Id: []int{2, 5, 29, id}, Critical: critical, Value: must.Get(hex.DecodeString(der))}
	return trait{name, func(c *x509.Certificate) { c.ExtraExtensions = append(c.ExtraExtensions, added) }}
}

func alternative(name string, critical bool, tag int, text string) trait {
	names := []asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: []byte(text)}}
	return extension(name, 17, critical, hex.EncodeToString(must.Get(asn1.Marshal(names))))
}

type issued struct {
	template *x509.Certificate
	key      *ecdsa.PrivateKey
	der      []byte
}

var serial int64 = 100

// issue creates a certificate, which is self-signed if it has no parent.
func issue(parent *issued, isCA bool, changes ...trait) *issued {
	serial++
	own := &issued{key: must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), template: &x509.Certificate{
		SerialNumber: big.NewInt(serial), IsCA: isCA, BasicConstraintsValid: true,
		Subject:   pkix.Name{Organization: []string{fmt.Sprint(serial)}, CommonName: "ada"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}}
	for _, change := range changes {
		change.apply(own.template)
	}
	if parent == nil {
		parent = own
	}
	own.der = must.Get(x509.CreateCertificate(rand.Reader, own.template, parent.template, own.key.Public(), parent.key))
	if own.template.SerialNumber == negative {
		var parts struct {
			Signed, Algorithm asn1.RawValue
			Signature         asn1.BitString
		}
		must.Get(asn1.Unmarshal(own.der, &parts))
		parts.Signed.FullBytes[bytes.Index(parts.Signed.FullBytes, negative.Bytes())] |= 0x80
		digest := sha256.Sum256(parts.Signed.FullBytes)
		signature := must.Get(ecdsa.SignASN1(rand.Reader, parent.key, digest[:]))
		parts.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
		own.der = must.Get(asn1.Marshal(parts))
	}
	return own
}

// plans returns the traits of each certificate of each chain, from the trusted CA to the leaf.
func plans() (all [][][]trait) {
	for _, one := range traits {
		all = append(all, [][]trait{nil, {one}}, [][]trait{nil, {one}, nil}, [][]trait{{one}, nil},
			[][]trait{{one}, nil, nil}, [][]trait{{one}, {one}, {one}}, [][]trait{{one}})
	}
	seeded := random.New(random.NewSource(1))
	for range combinations {
		plan := make([][]trait, 2+seeded.Intn(3))
		for range 2 + seeded.Intn(2) {
			position := seeded.Intn(len(plan))
			plan[position] = append(plan[position], traits[seeded.Intn(len(traits))])
		}
		all = append(all, plan)
	}
	// Name constraints matter only together with names.
	for _, limit := range traits {
		for _, name := range traits {
			if strings.HasPrefix(limit.name, "excludes") && isName.MatchString(name.name) {
				all = append(all, [][]trait{{limit}, {name}})
			}
		}
	}
	return all
}

// create writes the chains, and the certificate, trusted CAs and revocation list of the server.
func create(dir string) {
	write := func(name, kind string, ders ...[]byte) {
		var text []byte
		for _, der := range ders {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
		}
		must.Do(os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	server := issue(nil, true, alternative("", false, 7, "\x7f\x00\x00\x01"),
		trait{"", func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCRLSign }})
	write("server.crt", "CERTIFICATE", server.der)
	write("server.key", "PRIVATE KEY", must.Get(x509.MarshalPKCS8PrivateKey(server.key)))
	list := must.Get(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: revoked, RevocationTime: time.Now()}},
	}, must.Get(x509.ParseCertificate(server.der)), server.key))
	must.Do(os.WriteFile(filepath.Join(dir, "revoked.crl"), list, 0o600))

	var trusted [][]byte
	var chains []chain
	for _, plan := range plans() {
		var names []string
		var last *issued
		var ders [][]byte
		for position, changes := range plan {
			last = issue(last, position < len(plan)-1, changes...)
			ders = append([][]byte{last.der}, ders...)
			var own []string
			for _, change := range changes {
				own = append(own, change.name)
			}
			names = append(names, "["+strings.Join(own, ", ")+"]")
		}
		// etcd does not start with a trusted certificate that it cannot parse.
		if _, err := x509.ParseCertificate(ders[len(ders)-1]); err == nil {
			trusted = append(trusted, ders[len(ders)-1])
			key := must.Get(x509.MarshalECPrivateKey(last.key))
			chains = append(chains, chain{strings.Join(names, " "), ders[:max(1, len(ders)-1)], key})
		}
	}
	write("trusted.crt", "CERTIFICATE", trusted...)
	must.Do(os.WriteFile(filepath.Join(dir, "chains.json"), must.Get(json.Marshal(chains)), 0o600))
}

func connect(dir, endpoint string) {
	var chains []chain
	must.Do(json.Unmarshal(must.Get(os.ReadFile(filepath.Join(dir, "chains.json"))), &chains))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must.Get(os.ReadFile(filepath.Join(dir, "server.crt"))))
	for _, one := range chains {
		shown := &tls.Certificate{Certificate: one.Certificates, PrivateKey: must.Get(x509.ParseECPrivateKey(one.Key))}
		present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown, nil }
		config := &tls.Config{RootCAs: roots, GetClientCertificate: present}
		conn := must.Get(grpc.NewClient(endpoint, grpc.WithTransportCredentials(credentials.NewTLS(config))))
		fmt.Printf("%s: %s\n", one.Name, identify(pb.NewKVClient(conn)))
		must.Do(conn.Close())
	}
}

// identify finds the user of a connection by the keys that it can read.
func identify(kv pb.KVClient) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, user := range users {
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(user), Serializable: true})
		switch status.Code(err) {
		case codes.OK:
			return "user " + user
		case codes.Unavailable:
			return "denied"
		case codes.PermissionDenied, codes.InvalidArgument:
		default:
			log.Fatal(err)
		}
	}
	return "admitted without permissions"
}
