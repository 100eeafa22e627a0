// This file has the flood in which many watchers receive every change of one busy key.

package main

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	busyKey           = registry + "endpoints/busy"
	busyValueBytes    = 1000
	busyStreams       = 128
	watchersPerStream = 16
	busyWriters       = 4
)

// watches counts the delivered events as its completed work.
func (f *flood) watches() {
	for stream := range busyStreams {
		go f.repeat(errorPause, func() error { return f.receiveEvents(f.connection(stream)) })
	}
	request := encode(&pb.PutRequest{Key: []byte(busyKey), Value: randomBytes(busyValueBytes)})
	for writer := range busyWriters {
		go f.repeat(errorPause, func() error { return f.invoke(writer, call{f.ctx, putMethod, request, timeout}) })
	}
}

func (f *flood) receiveEvents(connection *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	stream, err := openWatch(ctx, connection, busyKey, watchersPerStream)
	for err == nil {
		var events eventCount
		err = stream.RecvMsg(&events)
		f.completed.Add(int64(events))
	}
	return err
}

// openWatch opens a stream, and waits until the member has created all of its watchers.
func openWatch(ctx context.Context, connection *grpc.ClientConn, key string, watchers int) (grpc.ClientStream, error) {
	stream, err := pb.NewWatchClient(connection).Watch(ctx, cheaply)
	if err != nil {
		return nil, err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	for range watchers {
		// If sending fails, Recv returns the reason.
		_ = stream.Send(&pb.WatchRequest{RequestUnion: create})
	}
	for watchers > 0 {
		response, err := stream.Recv()
		switch {
		case err != nil:
			return nil, err
		case response.Canceled:
			return nil, errors.New(response.CancelReason)
		case response.Created:
			watchers--
		}
	}
	return stream, nil
}
