// Command etcd-realistic has the loads of the `realistic:` rows of `cargo xtask bench`.
//
// A load prints "begin" when it is set up, then "end COUNT SECONDS P50_MS P99_MS". It exits when its
// standard input is closed, and fails if any request does.
package main

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"suites/internal/certs"
	"suites/internal/must"
	"suites/internal/pipeline"
)

const (
	smallBytes = 256
	smallKeys  = 5000
	podBytes   = 15000
	pageSize   = 500
	// peakClients is the number of puts in flight at the peak rate.
	peakClients = 1000
	// resumedWatchers is about the number of resources that kube-apiserver watches.
	resumedWatchers = 60
)

var (
	endpoints    = flag.String("endpoints", "", "comma-separated members")
	certificates = flag.String("certificates", "", "directory with ca.crt, client.crt and client.key")
	rate         = flag.Float64("rate", 200, "writes per second")
	count        = flag.Int("count", 1000, "number of writes, revisions or pods")

	ctx      = context.Background()
	security *tls.Config
	members  []*pipeline.Client
	// noise is the source of all values. It cannot be compressed.
	noise = make([]byte, 1<<20)
)

// Each load calls begin, and returns its latencies.
var loads = map[string]func() []time.Duration{
	"writes": independentWrites, "peak": peak, "resume": resume, "fill": fill, "list": list,
}

var began time.Time

func main() {
	flag.Parse()
	debug.SetGCPercent(800)
	must.Get(cryptorand.Read(noise))
	if *certificates != "" {
		security = certs.Client(*certificates)
	}
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		members = append(members, pipeline.New(endpoint, security))
	}

	load, exists := loads[flag.Arg(0)]
	if !exists {
		log.Fatalf("unknown load %q: use writes, peak, resume, fill or list", flag.Arg(0))
	}
	latencies := load()
	seconds := time.Since(began).Seconds()

	slices.Sort(latencies)
	ms := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1e3 }
	fmt.Println("end", len(latencies), seconds, ms(50), ms(99))
	must.Get(io.Copy(io.Discard, os.Stdin))
}

// begin opens the connections, and starts the measurement.
func begin() {
	for _, member := range members {
		must.Get(pb.NewKVClient(member).Range(ctx, &pb.RangeRequest{Key: []byte("/")}))
	}
	fmt.Println("begin")
	began = time.Now()
}

// object returns the request that writes object n of a resource.
func object(resource string, n, bytes int) *pb.PutRequest {
	key := fmt.Appendf(nil, "/registry/%s/%08d", resource, n)
	return &pb.PutRequest{Key: key, Value: noise[n*61%(len(noise)-bytes):][:bytes]}
}

// put writes object n of a resource, and returns the latency.
func put(resource string, n, bytes int) time.Duration {
	request := object(resource, n, bytes)
	start := time.Now()
	must.Get(pb.NewKVClient(members[n%len(members)]).Put(ctx, request))
	return time.Since(start)
}

// concurrently runs requests 0 to count-1 from some clients, and returns their latencies.
func concurrently(clients, count int, request func(n int) time.Duration) []time.Duration {
	latencies := make([]time.Duration, count)
	var next atomic.Int64
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for n := int(next.Add(1) - 1); n < count; n = int(next.Add(1) - 1) {
				latencies[n] = request(n)
			}
		})
	}
	all.Wait()
	return latencies
}

// independentWrites starts puts at random times, without waiting for earlier ones.
func independentWrites() []time.Duration {
	latencies := make([]time.Duration, *count)
	var all sync.WaitGroup
	begin()

	due := began
	for n := range latencies {
		due = due.Add(time.Duration(rand.ExpFloat64() / *rate * float64(time.Second)))
		// Go's timers would start the puts in groups, once per millisecond.
		for time.Now().Before(due) {
			pause := syscall.NsecToTimespec(max(0, time.Until(due).Nanoseconds()))
			_ = syscall.Nanosleep(&pause, nil)
		}
		all.Go(func() { latencies[n] = put("leases", n, smallBytes) })
	}
	all.Wait()
	return latencies
}

func putSmall(n int) time.Duration { return put("leases", n%smallKeys, smallBytes) }

// peak sends all puts from one goroutine, because waking one for each would cost more than the rest.
func peak() []time.Duration {
	var requests [smallKeys][]byte
	for n := range requests {
		requests[n] = must.Get(pipeline.Encode(object("leases", n, smallBytes)))
	}
	latencies := make([]time.Duration, *count)
	inFlight := make(chan struct{}, peakClients)
	begin()

	for n := range latencies {
		inFlight <- struct{}{}
		start := time.Now()
		must.Do(members[n%len(members)].Start(pb.KV_Put_FullMethodName, requests[n%smallKeys], func(err error) {
			must.Do(err)
			latencies[n] = time.Since(start)
			<-inFlight
		}))
	}

	for range peakClients {
		inFlight <- struct{}{}
	}
	return latencies
}

func fill() []time.Duration {
	begin()
	return concurrently(32, *count, func(n int) time.Duration { return put("pods", n, podBytes) })
}

// dial connects to the first member with grpc-go and TLS, as kube-apiserver does.
func dial() *grpc.ClientConn {
	endpoint, _, _ := strings.Cut(*endpoints, ",")
	large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
	return must.Get(grpc.NewClient(endpoint, grpc.WithTransportCredentials(credentials.NewTLS(security)), large))
}

// resume lets watchers of quiet resources start before many revisions of a busy one. Each is
// current when it has the only event of its resource, which follows those revisions.
func resume() []time.Duration {
	quiet := func(n int) string { return fmt.Sprintf("quiet-%02d", n) }
	concurrently(peakClients, *count, putSmall)
	concurrently(1, resumedWatchers, func(n int) time.Duration { return put(quiet(n), 0, smallBytes) })

	watches := pb.NewWatchClient(dial())
	begin()
	return concurrently(resumedWatchers, resumedWatchers, func(n int) time.Duration {
		prefix := "/registry/" + quiet(n)
		create := &pb.WatchCreateRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0"), StartRevision: 2, PrevKv: true}
		stream := must.Get(watches.Watch(ctx))
		must.Do(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))

		for len(must.Get(stream.Recv()).Events) == 0 {
		}
		return time.Since(began)
	})
}

// list reads the pods that fill has written, in pages.
func list() []time.Duration {
	member := pb.NewKVClient(dial())
	request := &pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0"), Limit: pageSize}
	begin()

	seen := 0
	for more := true; more; {
		page := must.Get(member.Range(ctx, request))
		seen += len(page.Kvs)
		request.Key, more = append(page.Kvs[len(page.Kvs)-1].Key, 0), page.More
	}
	if seen != *count {
		log.Fatalf("the list has %d of %d pods", seen, *count)
	}
	return []time.Duration{time.Since(began)}
}
