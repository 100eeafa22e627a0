// This file carries calls through Python's grpcio, which is built on gRPC's C core.
//
// One process, suites/outages/grpcio_calls.py, has the channels of all such clients.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"suites/internal/must"
)

// repliesMax is how many replies of one call may wait for their reader.
const repliesMax = 1024

// An order opens a channel, starts a call or cancels it.
type order struct {
	Kind         string            `json:"kind"`
	ID           int64             `json:"id"`
	Channel      int64             `json:"channel"`
	Target       string            `json:"target,omitempty"`
	Certificates string            `json:"certificates,omitempty"`
	Method       string            `json:"method,omitempty"`
	Request      []byte            `json:"request,omitempty"`
	Metadata     map[string]string `json:"metadata,omitempty"`
	Timeout      float64           `json:"timeout,omitempty"`
}

// A reply has a response or the error of a call. For a channel, it reports a new connection.
type reply struct {
	ID       int64
	Response []byte
	Error    string
}

var python struct {
	started sync.Once
	writing sync.Mutex
	orders  *json.Encoder
	lastID  atomic.Int64
	// readers maps an ID to the channel for its replies.
	readers sync.Map
}

func startPython(command []string) {
	process := exec.Command(command[0], command[1:]...)
	process.Stderr = os.Stderr
	python.orders = json.NewEncoder(must.Get(process.StdinPipe()))
	replies := json.NewDecoder(must.Get(process.StdoutPipe()))
	must.Do(process.Start())

	go func() {
		for {
			var next reply
			must.Do(replies.Decode(&next))
			if reader, ok := python.readers.Load(next.ID); ok {
				reader.(chan reply) <- next
			}
		}
	}()
}

func write(sent order) {
	python.writing.Lock()
	defer python.writing.Unlock()
	must.Do(python.orders.Encode(sent))
}

// submit sends an order with a new ID, and returns that ID and its replies.
func submit(sent order) (int64, <-chan reply) {
	sent.ID = python.lastID.Add(1)
	replies := make(chan reply, repliesMax)
	python.readers.Store(sent.ID, replies)
	write(sent)
	return sent.ID, replies
}

type grpcio struct {
	channel int64
	opened  atomic.Int64
}

func newGrpcio(command []string, to access) *grpcio {
	python.started.Do(func() { startPython(command) })

	target := "ipv4:" + strings.Join(to.Endpoints, ",")
	channel, connections := submit(order{Kind: "open", Target: target, Certificates: to.Certificates})
	g := &grpcio{channel: channel}
	go func() {
		for range connections {
			g.opened.Add(1)
		}
	}()
	return g
}

func (g *grpcio) connections() int {
	return int(g.opened.Load())
}

func (g *grpcio) send(ctx context.Context, sent call) error {
	started := order{Kind: "unary", Channel: g.channel, Method: sent.grpcPath, Metadata: map[string]string{}}
	started.Request = must.Get(proto.Marshal(sent.request))
	if sent.isStream {
		started.Kind = "stream"
	}
	if sent.token != "" {
		started.Metadata["token"] = sent.token
	}
	if sent.requiresLeader {
		started.Metadata["hasleader"] = "true"
	}
	if deadline, ok := ctx.Deadline(); ok {
		started.Timeout = time.Until(deadline).Seconds()
	}

	id, replies := submit(started)
	defer python.readers.Delete(id)
	for {
		next := <-replies
		if next.Error != "" {
			return errors.New(next.Error)
		}
		must.Do(proto.Unmarshal(next.Response, sent.response))
		if !sent.isStream {
			return nil
		}
		if !sent.more() {
			write(order{Kind: "cancel", ID: id})
			return nil
		}
	}
}
