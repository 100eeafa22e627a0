// Package testserver is the package of k8s.io/apiserver that starts etcd for the storage tests.
//
// `cargo xtask compat kubernetes-storage` adds this file to it. Each test then gets a keyspace on a
// new member, whose binary is QUORATE_BIN. If QUORATE_NEIGHBOR is set, another tenant uses the same
// keys.
package testserver

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"google.golang.org/grpc"
)

const startTimeout = 30 * time.Second

// inKeyspace returns a replacement for kubernetes.New. A progress interval of 0 is the default.
func inKeyspace(t testing.TB, progress time.Duration) func(clientv3.Config) (*kubernetes.Client, error) {
	url := startMember(t, progress)
	addKeyspaces(t, url, "tenant", "neighbor")
	return func(original clientv3.Config) (*kubernetes.Client, error) {
		as := func(user string) clientv3.Config {
			return clientv3.Config{Endpoints: []string{url}, Logger: original.Logger, Username: user, Password: user}
		}
		config := as("tenant")
		if os.Getenv("QUORATE_NEIGHBOR") != "" {
			neighbor, err := clientv3.New(as("neighbor"))
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { _ = neighbor.Close() })
			config.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(precededBy(neighbor))}
		}
		client, err := kubernetes.New(config)
		if err == nil {
			t.Cleanup(func() { _ = client.Close() })
		}
		return client, err
	}
}

// precededBy makes the neighbor write the same key and compact before each transaction. Kubernetes
// writes only with transactions, and cannot decode the neighbor's value.
func precededBy(neighbor *clientv3.Client) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, response any, connection *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if txn, isTxn := request.(*pb.TxnRequest); isTxn && len(txn.Compare) > 0 {
			put, err := neighbor.Put(neighbor.Ctx(), string(txn.Compare[0].Key), "the neighbor's value")
			if err != nil {
				return fmt.Errorf("the neighbor cannot write: %w", err)
			}
			// This fails if a concurrent transaction has compacted further.
			_, _ = neighbor.Compact(neighbor.Ctx(), put.Header.Revision)
		}
		return invoke(ctx, method, request, response, connection, options...)
	}
}

// startMember starts a cluster of one member, and returns its client URL.
func startMember(t testing.TB, progress time.Duration) string {
	urls := freeURLs(t)
	member := exec.Command(os.Getenv("QUORATE_BIN"), "node", "--data-dir="+t.TempDir(),
		"--listen-client-urls="+urls[0], "--advertise-client-urls="+urls[0], "--listen-peer-urls="+urls[1],
		"--initial-advertise-peer-urls="+urls[1], "--initial-cluster=default="+urls[1],
		"--bcrypt-cost=4", "--log-level=error")
	if progress > 0 {
		member.Args = append(member.Args, fmt.Sprint("--watch-progress-notify-interval=", progress))
	}
	member.Stderr = os.Stderr
	// A test that panics runs no cleanup.
	member.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := member.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = member.Process.Kill()
		_ = member.Wait()
	})
	return urls[0]
}

func freeURLs(t testing.TB) (urls [2]string) {
	for at := range urls {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		urls[at] = "http://" + listener.Addr().String()
	}
	return urls
}

// addKeyspaces enables authentication, and adds keyspaces whose user and password are their name.
func addKeyspaces(t testing.TB, url string, names ...string) {
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err := post(url, "", "upgrade/raise", "{}"); err == nil {
			break
		} else if time.Since(start) > startTimeout {
			t.Fatal(err)
		}
	}
	rootToken := ""
	call := func(route, body string) string {
		token, err := post(url, rootToken, route, body)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	login := func(name string) string { return fmt.Sprintf(`{"name": %q, "password": %[1]q}`, name) }
	call("auth/user/add", login("root"))
	call("auth/user/grant", `{"user": "root", "role": "root"}`)
	call("auth/enable", "{}")
	rootToken = call("auth/authenticate", login("root"))
	for _, name := range names {
		call("auth/user/add", login(name))
		call("keyspace/set", fmt.Sprintf(`{"name": %q, "settings": {"clients": [%[1]q]}}`, name))
	}
}

// post calls a route of the JSON gateway, and returns the token in the response, if any.
func post(url, token, route, body string) (string, error) {
	request, err := http.NewRequest("POST", url+"/v3/"+route, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if token != "" {
		request.Header.Set("Authorization", token)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var fields struct{ Token, Message string }
	err = json.NewDecoder(response.Body).Decode(&fields)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", route, response.Status, fields.Message)
	}
	return fields.Token, err
}
