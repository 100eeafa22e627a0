// Package pipeline is a gRPC client for small unary calls. It needs a fraction of grpc-go's CPU
// time, so a load generator leaves the cores to the members.
package pipeline

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// prefixBytes is the size of the flag and the length that precede each gRPC message.
const prefixBytes = 5

// A Client calls one member. It implements grpc.ClientConnInterface.
type Client struct {
	endpoint string
	// security is nil for plain text.
	security *tls.Config

	mutex   sync.Mutex
	current *connection
}

// New returns a client that connects when it is first used.
func New(endpoint string, security *tls.Config) *Client {
	return &Client{endpoint: endpoint, security: security}
}

// Invoke sends a call, and repeats it on a new connection if the member has not accepted it.
func (c *Client) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	message, err := Encode(request.(proto.Message))
	if err != nil {
		return err
	}

	for {
		connection, err := c.connect()
		if err != nil {
			return err
		}

		body, err := connection.call(ctx, method, message)
		if err == nil {
			return proto.Unmarshal(body[prefixBytes:], response.(proto.Message))
		}
		if err != errNotAccepted {
			return err
		}
	}
}

// Start sends an encoded request without waiting, and without a second attempt. The function done
// must not block or call the client.
func (c *Client) Start(method string, message []byte, done func(error)) error {
	connection, err := c.connect()
	if err == nil {
		_, err = connection.send(&call{done: done}, method, message)
	}
	return err
}

// Encode returns a request as a gRPC message.
func Encode(request proto.Message) ([]byte, error) {
	message, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, prefixBytes), request)
	if err != nil {
		return nil, err
	}
	if len(message) > frameBytesMax {
		return nil, errors.New("the request does not fit into one frame")
	}
	binary.BigEndian.PutUint32(message[1:], uint32(len(message)-prefixBytes))
	return message, nil
}

// NewStream always fails.
func (c *Client) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("this client has no streams")
}

func (c *Client) connect() (_ *connection, err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()

	if c.current == nil || c.current.isClosing.Load() {
		c.current, err = dial(c.endpoint, c.security)
	}
	return c.current, err
}
