// This file calls the API as a program does that has only generated stubs or an HTTP library.
//
// Such a client repeats no call and resumes no stream. It only logs in again if its token has ended.

package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"suites/internal/must"
)

type method struct {
	grpcPath string
	httpPath string
	isStream bool
}

var (
	putMethod   = method{"/etcdserverpb.KV/Put", "/v3/kv/put", false}
	rangeMethod = method{"/etcdserverpb.KV/Range", "/v3/kv/range", false}
	grantMethod = method{"/etcdserverpb.Lease/LeaseGrant", "/v3/lease/grant", false}
	renewMethod = method{"/etcdserverpb.Lease/LeaseKeepAlive", "/v3/lease/keepalive", true}
	watchMethod = method{"/etcdserverpb.Watch/Watch", "/v3/watch", true}
	lockMethod  = method{"/v3lockpb.Lock/Lock", "/v3/lock/lock", false}
	loginMethod = method{"/etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate", false}
)

// lockRequest describes the message, whose generated type is in etcd's large server module.
var lockRequest = func() protoreflect.MessageDescriptor {
	var file descriptorpb.FileDescriptorProto
	must.Do(prototext.Unmarshal([]byte(`name: "lock.proto" syntax: "proto3" message_type {
		name: "LockRequest"
		field { name: "name" number: 1 type: TYPE_BYTES }
		field { name: "lease" number: 2 type: TYPE_INT64 }
	}`), &file))
	return must.Get(protodesc.NewFile(&file, nil)).Messages().Get(0)
}()

// A call sends one request.
type call struct {
	method
	request proto.Message
	// response is overwritten with each response.
	response proto.Message
	// more is called after each response of a stream, and returns whether to wait for another.
	more           func() bool
	token          string
	requiresLeader bool
}

// A transport carries calls to the members.
type transport interface {
	send(context.Context, call) error
	connections() int
}

type rawClient struct {
	transport
	password string
	token    atomic.Value
}

func newRawClient(carrier transport, to access) *rawClient {
	c := &rawClient{transport: carrier, password: to.Password}
	c.token.Store("")

	must.Do(within(setupLimit, func(ctx context.Context) error {
		if err := c.logIn(ctx); err != nil {
			return err
		}
		request := &pb.RangeRequest{Key: []byte("connected"), Serializable: true}
		return c.invoke(ctx, call{method: rangeMethod, request: request, response: &pb.RangeResponse{}})
	}))
	return c
}

func (c *rawClient) logIn(ctx context.Context) error {
	if c.password == "" {
		return nil
	}

	var response pb.AuthenticateResponse
	request := &pb.AuthenticateRequest{Name: "root", Password: c.password}
	err := c.send(ctx, call{method: loginMethod, request: request, response: &response})
	if err == nil {
		c.token.Store(response.Token)
	}
	return err
}

// withToken runs an attempt, and once more after a login if the token was rejected.
func (c *rawClient) withToken(ctx context.Context, attempt func(token string) error) error {
	err := attempt(c.token.Load().(string))
	if err == nil || !strings.Contains(err.Error(), "invalid auth token") {
		return err
	}

	if err := c.logIn(ctx); err != nil {
		return err
	}
	return attempt(c.token.Load().(string))
}

func (c *rawClient) invoke(ctx context.Context, sent call) error {
	return c.withToken(ctx, func(token string) error {
		sent.token = token
		return c.send(ctx, sent)
	})
}

func (c *rawClient) put(ctx context.Context, key, value string, withPrevious bool) (int64, string, error) {
	var response pb.PutResponse
	request := &pb.PutRequest{Key: []byte(key), Value: []byte(value), PrevKv: withPrevious}
	err := c.invoke(ctx, call{method: putMethod, request: request, response: &response})
	return response.Header.GetRevision(), string(response.PrevKv.GetValue()), err
}

func (c *rawClient) get(ctx context.Context, key string) (string, error) {
	var response pb.RangeResponse
	err := c.invoke(ctx, call{method: rangeMethod, request: &pb.RangeRequest{Key: []byte(key)}, response: &response})
	if err != nil || len(response.Kvs) == 0 {
		return "", err
	}
	return string(response.Kvs[0].Value), nil
}

func (c *rawClient) grant(ctx context.Context, ttl int64) (int64, error) {
	var response pb.LeaseGrantResponse
	err := c.invoke(ctx, call{method: grantMethod, request: &pb.LeaseGrantRequest{TTL: ttl}, response: &response})
	return response.ID, err
}

func (c *rawClient) renew(ctx context.Context, lease int64) error {
	var response pb.LeaseKeepAliveResponse
	request := &pb.LeaseKeepAliveRequest{ID: lease}
	err := c.invoke(ctx, call{method: renewMethod, request: request, response: &response, more: func() bool { return false }})
	if err == nil && response.TTL <= 0 {
		return errLeaseExpired
	}
	return err
}

func (c *rawClient) watch(ctx context.Context, prefix string, revision int64, requiresLeader bool, deliver func(update)) error {
	create := &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), StartRevision: revision}
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}

	var response pb.WatchResponse
	more := func() bool {
		if response.Canceled || response.CompactRevision != 0 {
			return false
		}
		received := update{isCreated: response.Created, header: response.Header.GetRevision()}
		for _, event := range response.Events {
			received.revisions = append(received.revisions, event.Kv.ModRevision)
		}
		deliver(received)
		return true
	}

	return c.withToken(ctx, func(token string) error {
		if err := c.send(ctx, call{watchMethod, request, &response, more, token, requiresLeader}); err != nil {
			return err
		}
		if response.CompactRevision != 0 {
			return compactedError{response.CompactRevision}
		}
		return errors.New("the watch was canceled: " + response.CancelReason)
	})
}

func (c *rawClient) lock(ctx context.Context, name string, lease int64) error {
	request := dynamicpb.NewMessage(lockRequest)
	request.Set(lockRequest.Fields().ByName("name"), protoreflect.ValueOfBytes([]byte(name)))
	request.Set(lockRequest.Fields().ByName("lease"), protoreflect.ValueOfInt64(lease))
	return c.invoke(ctx, call{method: lockMethod, request: request, response: &emptypb.Empty{}})
}
