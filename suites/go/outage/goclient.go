// This file calls the API with etcd's Go client.

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/metadata"

	"suites/internal/certs"
	"suites/internal/must"
)

const (
	pingTimeout = 3 * time.Second
	// connectTimeout is gRPC's default, which must be repeated when the backoff is set.
	connectTimeout = 20 * time.Second
	// connectTime lets a client connect to every endpoint, so that its streams are spread.
	connectTime = 500 * time.Millisecond
)

type goClient struct {
	client *clientv3.Client
	first  string
	dialer net.Dialer
	// released is closed when the client may connect to more than its first endpoint.
	released chan struct{}
	opened   atomic.Int64
	streams  atomic.Int64
}

func goConfig(to access) clientv3.Config {
	config := clientv3.Config{Endpoints: to.Endpoints, Logger: zap.NewNop()}
	if to.Certificates != "" {
		config.TLS = certs.Client(to.Certificates)
	}
	if to.Password != "" {
		config.Username = "root"
		config.Password = to.Password
	}
	if *serverName != "" {
		config.DialOptions = append(config.DialOptions, grpc.WithAuthority(*serverName))
	}
	return config
}

// newGoClient returns a client with the default settings. If it is repeatable, its first streams
// use the first endpoint, and its pauses between connection attempts have no jitter.
func newGoClient(to access, isRepeatable bool) *goClient {
	c := &goClient{first: to.Endpoints[0], released: make(chan struct{})}
	if to.Source != "" {
		c.dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(to.Source)}
	}

	config := goConfig(to)
	config.DialOptions = append(config.DialOptions, grpc.WithContextDialer(c.dial))
	if *pings > 0 {
		config.DialKeepAliveTime = *pings
		config.DialKeepAliveTimeout = pingTimeout
		config.PermitWithoutStream = true
	}
	if isRepeatable {
		params := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectTimeout}
		params.Backoff.Jitter = 0
		config.DialOptions = append(config.DialOptions, grpc.WithConnectParams(params))
	} else {
		c.release()
	}

	c.client = must.Get(clientv3.New(config))
	must.Do(within(setupLimit, func(ctx context.Context) error {
		_, err := c.client.Get(ctx, "connected", clientv3.WithSerializable())
		return err
	}))
	if !isRepeatable && len(to.Endpoints) > 1 {
		time.Sleep(connectTime)
	}
	return c
}

func (c *goClient) dial(ctx context.Context, address string) (net.Conn, error) {
	if address != c.first {
		<-c.released
	}

	connection, err := c.dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		c.opened.Add(1)
	}
	return connection, err
}

func (c *goClient) release() {
	select {
	case <-c.released:
	default:
		close(c.released)
	}
}

func (c *goClient) connections() int {
	return int(c.opened.Load())
}

func (c *goClient) put(ctx context.Context, key, value string, withPrevious bool) (int64, string, error) {
	var options []clientv3.OpOption
	if withPrevious {
		options = append(options, clientv3.WithPrevKV())
	}

	response, err := c.client.Put(ctx, key, value, options...)
	if err != nil {
		return 0, "", err
	}
	return response.Header.Revision, string(response.PrevKv.GetValue()), nil
}

func (c *goClient) get(ctx context.Context, key string) (string, error) {
	response, err := c.client.Get(ctx, key)
	if err != nil || len(response.Kvs) == 0 {
		return "", err
	}
	return string(response.Kvs[0].Value), nil
}

func (c *goClient) grant(ctx context.Context, ttl int64) (int64, error) {
	response, err := c.client.Grant(ctx, ttl)
	if err != nil {
		return 0, err
	}
	return int64(response.ID), nil
}

func (c *goClient) renew(ctx context.Context, lease int64) error {
	_, err := c.client.KeepAliveOnce(ctx, clientv3.LeaseID(lease))
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return errLeaseExpired
	}
	return err
}

// keepAlive lets the library renew a lease, and returns when the library has given it up. If
// isShared is not set, the lease gets a separate stream.
func (c *goClient) keepAlive(lease int64, isShared bool, renewed func()) {
	leases := c.client.Lease
	if !isShared {
		leases = clientv3.NewLease(c.client)
	}

	for range must.Get(leases.KeepAlive(context.Background(), clientv3.LeaseID(lease))) {
		renewed()
	}
}

func (c *goClient) watch(ctx context.Context, prefix string, revision int64, requiresLeader bool, deliver func(update)) error {
	// The library gives watches with different metadata separate streams.
	ctx = metadata.AppendToOutgoingContext(ctx, "stream", fmt.Sprint(c.streams.Add(1)))
	if requiresLeader {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(revision), clientv3.WithCreatedNotify()}
	for response := range c.client.Watch(ctx, prefix, options...) {
		if response.CompactRevision != 0 {
			return compactedError{response.CompactRevision}
		}
		if err := response.Err(); err != nil {
			return err
		}

		received := update{isCreated: response.Created, header: response.Header.GetRevision()}
		for _, event := range response.Events {
			received.revisions = append(received.revisions, event.Kv.ModRevision)
		}
		deliver(received)
	}
	return errors.New("the library has closed the watch channel")
}

func (c *goClient) lock(ctx context.Context, name string, lease int64) error {
	session, err := concurrency.NewSession(c.client, concurrency.WithLease(clientv3.LeaseID(lease)))
	if err != nil {
		return err
	}
	return concurrency.NewMutex(session, name).Lock(ctx)
}
