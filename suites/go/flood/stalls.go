// This file has the floods in which every watcher stops reading, as if its host had vanished.

package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"suites/internal/must"
)

const (
	// stalledWatchers is about as many as a nearly full member with 256 MiB admits.
	stalledWatchers   = 800
	stalledEvents     = 400
	stalledValueBytes = 16 << 10
	// grownWindow is what gRPC announces after a large list. Flow control then holds little back.
	grownWindow = 16 << 20
	// receiveBuffer keeps the events out of the clients' own sockets.
	receiveBuffer = 4 << 10
)

// A stallingConn reads nothing once its flag is set.
type stallingConn struct {
	net.Conn
	isStalled *atomic.Bool
}

func (c stallingConn) Read(buffer []byte) (int, error) {
	if c.isStalled.Load() {
		select {}
	}
	return c.Conn.Read(buffer)
}

func dialWithSmallBuffer(ctx context.Context, address string) (net.Conn, error) {
	dialer := floodDialer()
	dialer.Control = func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(descriptor uintptr) {
			must.Do(syscall.SetsockoptInt(int(descriptor), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receiveBuffer))
		})
	}
	return dialer.DialContext(ctx, "tcp", address)
}

func (f *flood) stallWatchers() {
	var isStalled atomic.Bool
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		connection, err := dialWithSmallBuffer(ctx, address)
		return stallingConn{connection, &isStalled}, err
	}

	for range stalledWatchers {
		connection := must.Get(grpc.NewClient("passthrough:///"+member(0),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial),
			grpc.WithInitialWindowSize(grownWindow), grpc.WithInitialConnWindowSize(grownWindow)))
		if _, err := openWatch(f.ctx, connection, busyKey, 1); err != nil {
			f.fail(err)
			break
		}
		f.held.Add(1)
	}

	isStalled.Store(true)
	f.publishLargeEvents()
}

func (f *flood) stallGatewayWatchers() {
	body := fmt.Sprintf(`{"create_request":{"key":%q}}`, base64.StdEncoding.EncodeToString([]byte(busyKey)))
	request := fmt.Sprintf("POST /v3/watch HTTP/1.1\r\nHost: flood\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s",
		f.token, len(body), body)

	var open []net.Conn
	for range stalledWatchers {
		connection := must.Get(dialWithSmallBuffer(f.ctx, member(0)))
		must.Get(connection.Write([]byte(request)))
		// The response starts when the watcher exists.
		must.Get(connection.Read(make([]byte, 1)))
		open = append(open, connection)
		f.held.Add(1)
	}

	f.publishLargeEvents()
	runtime.KeepAlive(open)
}

func (f *flood) publishLargeEvents() {
	request := encode(&pb.PutRequest{Key: []byte(busyKey), Value: randomBytes(stalledValueBytes)})
	for range stalledEvents {
		if err := f.invoke(0, call{f.ctx, putMethod, request, timeout}); err != nil {
			f.fail(err)
			continue
		}
		f.completed.Add(1)
	}
}
