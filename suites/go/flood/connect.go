// This file connects each user to the members from that user's source address.

package main

import (
	"context"
	"net"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"suites/internal/must"
)

// The password of each user is the user's name.
const (
	rootUser  = "root"
	quietUser = "quiet"
	floodUser = "flood"
)

func members() []string {
	return strings.Split(*endpoints, ",")
}

// member spreads numbered connections over the members.
func member(number int) string {
	all := members()
	return all[number%len(all)]
}

func floodDialer() *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
}

func dialAsFlood(ctx context.Context, address string) (net.Conn, error) {
	connection, err := floodDialer().DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	// Sockets in TIME_WAIT would use up the source ports within a few runs.
	return connection, connection.(*net.TCPConn).SetLinger(0)
}

// logIn returns etcd's client with all endpoints. It is anonymous if the user is empty.
func logIn(ctx context.Context, user string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Context:     ctx,
		Endpoints:   members(),
		Username:    user,
		Password:    user,
		DialTimeout: setupTimeout,
		Logger:      zap.NewNop(),
	}
	if user == floodUser {
		config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dialAsFlood)}
	}
	return clientv3.New(config)
}

// floodConnection returns a connection to one member. Unlike etcd's client, it hides no error by retrying.
func floodConnection(number int) *grpc.ClientConn {
	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	return must.Get(grpc.NewClient("passthrough:///"+member(number), plaintext, grpc.WithContextDialer(dialAsFlood)))
}
