// This file has the floods that keep a fixed number of unary calls in flight.

package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	putMethod    = "/etcdserverpb.KV/Put"
	rangeMethod  = "/etcdserverpb.KV/Range"
	loginMethod  = "/etcdserverpb.Auth/Authenticate"
	loginTimeout = 3 * time.Second
)

var floodLogin = &pb.AuthenticateRequest{Name: floodUser, Password: floodUser}

type call struct {
	ctx     context.Context
	method  string
	request encoded
	timeout time.Duration
}

func (f *flood) largePuts() {
	f.puts(128, 500_000)
}

func (f *flood) smallPuts() {
	f.puts(2000, 256)
}

func (f *flood) puts(workers, valueBytes int) {
	value := randomBytes(valueBytes)
	for worker := range workers {
		key := fmt.Append(nil, registry, "configmaps/", worker)
		go f.keepCalling(worker, call{f.ctx, putMethod, encode(&pb.PutRequest{Key: key, Value: value}), timeout})
	}
}

func (f *flood) lists() {
	end := clientv3.GetPrefixRangeEnd(podPrefix)
	request := encode(&pb.RangeRequest{Key: []byte(podPrefix), RangeEnd: []byte(end)})
	for worker := range 128 {
		go f.keepCalling(worker, call{f.ctx, rangeMethod, request, timeout})
	}
}

func (f *flood) logins() {
	for worker := range 300 {
		go f.keepCalling(worker, call{context.Background(), loginMethod, encode(floodLogin), loginTimeout})
	}
}

func (f *flood) keepCalling(worker int, c call) {
	f.repeat(errorPause, func() error {
		err := f.invoke(worker, c)
		if err == nil {
			f.completed.Add(1)
		}
		return err
	})
}

func (f *flood) invoke(worker int, c call) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.timeout)
	defer cancel()
	return f.connection(worker).Invoke(ctx, c.method, c.request, discarded{}, cheaply)
}
