// This file has the floods that open connections or streams and never close them.

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"suites/internal/must"
)

const (
	// leakedConnections exceeds the connection limit of a member with 256 MiB, even if it is empty.
	leakedConnections = 4000
	concurrentDials   = 32
	// reconnectPause is gRPC's first pause before it reconnects.
	reconnectPause = time.Second
	leakedStreams  = 40_000
	streamOpeners  = 128
)

// opener opens the stream with this number, and waits for its first response.
type opener func(ctx context.Context, connection *grpc.ClientConn, number int) (grpc.ClientStream, error)

func openIdleWatch(ctx context.Context, connection *grpc.ClientConn, number int) (grpc.ClientStream, error) {
	return openWatch(ctx, connection, fmt.Sprint(registry, "secrets/", number), 1)
}

// leakConnections connects only to the first member, and replaces each connection that is closed.
// It returns when all connections are open, or when the member's limit has caused an error.
func (f *flood) leakConnections() {
	dialing := make(chan struct{}, concurrentDials)
	for number := range leakedConnections {
		go f.repeat(reconnectPause, func() error {
			dialing <- struct{}{}
			connection := floodConnection(0)
			defer connection.Close()
			awaitClose, err := f.leak(openIdleWatch, connection, number)
			<-dialing
			if err != nil {
				return err
			}
			return awaitClose()
		})
	}
	for f.held.Load() < leakedConnections && f.errors.Load() == 0 {
		time.Sleep(errorPause)
	}
}

func (f *flood) leakWatchStreams() {
	f.leakStreams(openIdleWatch)
}

func (f *flood) leakKeepAliveStreams() {
	granting, cancel := context.WithTimeout(f.ctx, setupTimeout)
	defer cancel()
	lease := must.Get(pb.NewLeaseClient(f.connection(0)).LeaseGrant(granting, &pb.LeaseGrantRequest{TTL: 600}))
	request := encode(&pb.LeaseKeepAliveRequest{ID: lease.ID})
	f.leakStreams(func(ctx context.Context, connection *grpc.ClientConn, _ int) (grpc.ClientStream, error) {
		stream, err := pb.NewLeaseClient(connection).LeaseKeepAlive(ctx, cheaply)
		if err != nil {
			return nil, err
		}
		// If sending fails, RecvMsg returns the reason.
		_ = stream.SendMsg(request)
		return stream, stream.RecvMsg(discarded{})
	})
}

// leakStreams returns when each worker has opened its share of the streams, or has been rejected.
func (f *flood) leakStreams(open opener) {
	var workers sync.WaitGroup
	for worker := range streamOpeners {
		workers.Go(func() {
			for number := worker; number < leakedStreams; number += streamOpeners {
				awaitClose, err := f.leak(open, f.connection(worker), number)
				if err != nil {
					f.fail(err)
					return
				}
				go func() { f.fail(awaitClose()) }()
			}
		})
	}
	workers.Wait()
}

// leak opens a stream, which counts as held until awaitClose returns the reason for its end.
func (f *flood) leak(open opener, connection *grpc.ClientConn, number int) (awaitClose func() error, err error) {
	ctx, cancel := context.WithCancel(f.ctx)
	deadline := time.AfterFunc(timeout, cancel)
	stream, err := open(ctx, connection, number)
	deadline.Stop()
	if err != nil {
		cancel()
		return nil, err
	}
	f.completed.Add(1)
	f.held.Add(1)
	return func() error {
		defer cancel()
		defer f.held.Add(-1)
		for {
			if err := stream.RecvMsg(discarded{}); err != nil {
				return err
			}
		}
	}, nil
}
