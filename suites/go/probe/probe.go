// The probes of `cargo xtask compat` that etcdctl cannot make. Each prints what it has observed, and
// the output for etcd must equal the output for Quorate.
package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"suites/internal/must"
)

func main() {
	probes := map[string]func(context.Context, string){
		"certificates": certificates, "expiry": expiry, "cancel": cancelledReads, "leases": manyLeases,
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	probes[os.Args[1]](ctx, os.Args[2])
}

// certificates writes a CA and a certificate for the server and for each user into a directory.
func certificates(_ context.Context, dir string) {
	var ca *x509.Certificate
	var caKey *ecdsa.PrivateKey
	for i, name := range []string{"ca", "server", "root", "ada", "stranger"} {
		key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		cert := &x509.Certificate{
			SerialNumber: big.NewInt(int64(i + 1)), Subject: pkix.Name{CommonName: name},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
			IsCA: i == 0, BasicConstraintsValid: true, IPAddresses: []net.IP{{127, 0, 0, 1}},
		}
		if cert.IsCA {
			ca, caKey = cert, key
		}
		for extension, block := range map[string]*pem.Block{
			".crt": {Type: "CERTIFICATE", Bytes: must.Get(x509.CreateCertificate(rand.Reader, cert, ca, key.Public(), caKey))},
			".key": {Type: "PRIVATE KEY", Bytes: must.Get(x509.MarshalPKCS8PrivateKey(key))},
		} {
			must.Do(os.WriteFile(filepath.Join(dir, name+extension), pem.EncodeToMemory(block), 0o600))
		}
	}
}

// expiry opens streams with a token and uses them after it has expired. It does not use clientv3,
// which would log in again.
func expiry(ctx context.Context, endpoint string) {
	conn := must.Get(grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials())))
	login := func() context.Context {
		token := must.Get(pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "r"})).Token
		return metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	kv, leases, key := pb.NewKVClient(conn), pb.NewLeaseClient(conn), []byte("k")
	lease := must.Get(leases.LeaseGrant(login(), &pb.LeaseGrantRequest{TTL: 600})).ID
	must.Get(kv.Put(login(), &pb.PutRequest{Key: key, Lease: lease}))
	old := login()
	watch, renewals := must.Get(pb.NewWatchClient(conn).Watch(old)), must.Get(leases.LeaseKeepAlive(old))
	use := func(when string) {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
		must.Do(watch.Send(&pb.WatchRequest{RequestUnion: create}))
		created := must.Get(watch.Recv())
		fmt.Println(when, "a new watcher is canceled:", created.Canceled, created.CancelReason)
		must.Do(renewals.Send(&pb.LeaseKeepAliveRequest{ID: lease}))
		_, err := renewals.Recv()
		fmt.Println(when, "a keep-alive fails with:", err)
	}
	use("before the expiry,")
	for err := error(nil); err == nil; time.Sleep(100 * time.Millisecond) {
		_, err = kv.Range(old, &pb.RangeRequest{Key: key})
	}
	use("after the expiry,")
	must.Get(kv.Put(login(), &pb.PutRequest{Key: key}))
	fmt.Println("the first watcher gets events:", len(must.Get(watch.Recv()).Events))
}

// connect returns a client, and a counter of the connections that it opens.
func connect(endpoint string) (*clientv3.Client, *atomic.Int64) {
	var dials atomic.Int64
	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, "tcp", endpoint)
	})
	config := clientv3.Config{Endpoints: []string{endpoint}, DialOptions: []grpc.DialOption{dial}, Logger: zap.NewNop()}
	return must.Get(clientv3.New(config)), &dials
}

// cancelledReads cancels 300 rounds of 100 reads at their first response, beside four writers.
func cancelledReads(ctx context.Context, endpoint string) {
	client, dials := connect(endpoint)
	var failed atomic.Int64
	for range 300 {
		var calls sync.WaitGroup
		round, cancel := context.WithCancel(ctx)
		for i := range 104 {
			calls.Go(func() {
				if i%26 != 0 {
					_, _ = client.Get(round, "k")
					cancel()
				} else if _, err := client.Put(ctx, "k", "v"); err != nil {
					failed.Add(1)
				}
			})
		}
		calls.Wait()
		cancel()
	}
	fmt.Println("failed puts:", failed.Load(), "connections:", dials.Load())
}

// manyLeases keeps 20,000 leases alive for longer than their TTL.
func manyLeases(ctx context.Context, endpoint string) {
	client, dials := connect(endpoint)
	var lost atomic.Int64
	var workers sync.WaitGroup
	for range 200 {
		workers.Go(func() {
			for range 100 {
				renewals := must.Get(client.KeepAlive(ctx, must.Get(client.Grant(ctx, 30)).ID))
				go func() {
					for range renewals {
					}
					lost.Add(1)
				}()
			}
		})
	}
	workers.Wait()
	time.Sleep(35 * time.Second)
	fmt.Println("lost:", lost.Load(), "alive:", len(must.Get(client.Leases(ctx)).Leases), "connections:", dials.Load())
}
