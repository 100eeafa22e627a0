// This file runs a flood and counts its results.

package main

import (
	"context"
	"fmt"
	"log"
	"runtime/debug"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"suites/internal/must"
)

// errorPause is the pause after an error. etcd's client waits as long before a retry.
const errorPause = 25 * time.Millisecond

type floodKind struct {
	// start returns when a finite flood is complete, and when any other flood is at its full strength.
	start    func(*flood)
	isFinite bool
}

var floods = map[string]floodKind{
	"large-puts":         {start: (*flood).largePuts},
	"small-puts":         {start: (*flood).smallPuts},
	"lists":              {start: (*flood).lists},
	"watches":            {start: (*flood).watches},
	"canceled-calls":     {start: (*flood).canceledCalls},
	"logins":             {start: (*flood).logins},
	"connections":        {start: (*flood).leakConnections},
	"watch-streams":      {start: (*flood).leakWatchStreams, isFinite: true},
	"keep-alive-streams": {start: (*flood).leakKeepAliveStreams, isFinite: true},
	"stalled-watchers":   {start: (*flood).stallWatchers, isFinite: true},
	"stalled-gateway":    {start: (*flood).stallGatewayWatchers, isFinite: true},
	"canceled-bursts":    {start: (*flood).canceledBursts, isFinite: true},
}

type flood struct {
	// ctx carries the token, unless the connections add it themselves.
	ctx     context.Context
	token   string
	pool    []*grpc.ClientConn
	started time.Time

	completed atomic.Int64
	errors    atomic.Int64
	// held is the number of leaked streams or connections that are still open.
	held atomic.Int64
}

// runFlood prints "begin" and later the result. It then continues until standard input is closed,
// so that the caller can measure the members.
func runFlood(kind floodKind) {
	// The generator shares its cores with the members, so it trades memory for CPU time.
	debug.SetGCPercent(400)
	f := &flood{}
	for number := range max(1, *connections) {
		f.pool = append(f.pool, floodConnection(number))
	}
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	f.token = must.Get(pb.NewAuthClient(f.pool[0]).Authenticate(ctx, floodLogin)).Token
	f.ctx = metadata.AppendToOutgoingContext(context.Background(), rpctypes.TokenFieldNameGRPC, f.token)
	f.started = time.Now()
	if !kind.isFinite {
		kind.start(f)
	}
	fmt.Println("begin")
	switch {
	case kind.isFinite:
		kind.start(f)
	case *duration > 0:
		time.Sleep(*duration)
	default:
		awaitEndOfInput()
	}
	f.report()
	awaitEndOfInput()
}

// report prints "end COMPLETED SECONDS ERRORS HELD".
func (f *flood) report() {
	fmt.Println("end", f.completed.Load(), time.Since(f.started).Seconds(), f.errors.Load(), f.held.Load())
}

func (f *flood) connection(number int) *grpc.ClientConn {
	return f.pool[number%len(f.pool)]
}

func (f *flood) fail(err error) {
	if f.errors.Add(1) == 1 {
		log.Printf("  the flood's first error: %v", err)
	}
}

// repeat runs an attempt forever, and pauses after each error.
func (f *flood) repeat(pause time.Duration, attempt func() error) {
	for {
		if err := attempt(); err != nil {
			f.fail(err)
			time.Sleep(pause)
		}
	}
}
