// The loads of `cargo xtask bench` that etcd's own tool does not have. They use etcd's messages and
// nothing of Quorate, and check what they are told: a missing event ends the program.
//
// A load prints "begin" when it is set up, then "end COUNT SECONDS P50_MS P99_MS", and keeps its
// watchers until its standard input ends, so that the caller can measure the members meanwhile.
package main

import (
	"cmp"
	"context"
	"encoding/binary"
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
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

var (
	endpoints   = flag.String("endpoints", "", "members, comma-separated")
	connections = flag.Int("connections", 30, "spread over the members")
	clients     = flag.Int("clients", 64, "streams, or requests at once")
	keys        = flag.Int("keys", 1, "keys, or leases")
	watchers    = flag.Int("watchers", 1, "spread over the streams and the keys")
	valueBytes  = flag.Int("value-bytes", 256, "of each put")
	rate        = flag.Float64("rate", 0, "requests a second; 0 for as many as are answered")
	duration    = flag.Duration("for", 10*time.Second, "how long the load lasts")
	until       = flag.String("until", "", "a file whose appearance ends the load early")
	writes      = flag.Int("writes", 0, "that watchers are told of; 0 for as many as rate and time make")
	batch       = flag.Int("batch", 100, "puts in each transaction of a fill")
	stride      = flag.Int("stride", 1, "a fill writes every n-th key")
	prefix      = flag.String("prefix", "k/", "of all keys")

	ctx     = context.Background()
	started = time.Now()
	pool    []*grpc.ClientConn
)

var loads = map[string]func(){
	"put": put, "connected-put": connectedPut, "fill": fill, "mixed": mixed, "watch": func() { watch(false) },
	"stalled": func() { watch(true) }, "replay": replay, "keep-alive": keepAlive, "expire": expire,
}

func main() {
	flag.Parse()
	members := strings.Split(*endpoints, ",")
	for n := range *connections {
		plain := grpc.WithTransportCredentials(insecure.NewCredentials())
		large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
		// A window that does not grow: what a watcher does not read is the member's to hold.
		window := grpc.WithInitialWindowSize(1 << 20)
		pool = append(pool, must(grpc.NewClient(members[n%len(members)], plain, large, window)))
	}
	loads[flag.Arg(0)]()
	io.Copy(io.Discard, os.Stdin)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connection(client int) *grpc.ClientConn { return pool[client%len(pool)] }
func kv(client int) pb.KVClient              { return pb.NewKVClient(connection(client)) }
func key(n int) []byte                       { return fmt.Appendf(nil, "%s%012d", *prefix, n%*keys) }
func behindKeys() []byte                     { return []byte(*prefix + ":") }

// A value does not compress, and begins with the time at which it was made.
func value() []byte {
	bytes := binary.LittleEndian.AppendUint64(nil, uint64(time.Since(started)))
	for len(bytes) < *valueBytes {
		bytes = binary.LittleEndian.AppendUint64(bytes, rand.Uint64())
	}
	return bytes
}

func age(value []byte) time.Duration {
	return time.Since(started) - time.Duration(binary.LittleEndian.Uint64(value))
}

type measurement struct {
	sync.Mutex
	began     time.Time
	latencies []time.Duration
}

func begin() *measurement {
	fmt.Println("begin")
	return &measurement{began: time.Now()}
}

func (m *measurement) add(latency time.Duration) {
	m.Lock()
	defer m.Unlock()
	m.latencies = append(m.latencies, latency)
}

func (m *measurement) end() { m.endAfter(time.Since(m.began)) }

func (m *measurement) endAfter(took time.Duration) {
	slices.Sort(m.latencies)
	count := len(m.latencies)
	ms := func(percent int) float64 { return m.latencies[count*percent/100].Seconds() * 1e3 }
	fmt.Println("end", count, took.Seconds(), ms(50), ms(99))
}

// Makes requests 0, 1, 2 and on from all clients while there are more.
func while(more func(n int) bool, request func(client, n int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for client := range *clients {
		all.Go(func() {
			for n := int(next.Add(1) - 1); more(n); n = int(next.Add(1) - 1) {
				request(client, n)
			}
		})
	}
	all.Wait()
}

func times(count int, request func(client, n int)) {
	while(func(n int) bool { return n < count }, request)
}

func (m *measurement) due(n int) time.Time {
	if *rate == 0 {
		return time.Now()
	}
	return m.began.Add(time.Duration(float64(n) / *rate * 1e9))
}

// Makes requests at the rate for the duration. The latency of one counts from when it was due, so
// that a member cannot hide a stall by holding up the clients.
func (m *measurement) paced(request func(client, n int)) {
	var hasAppeared atomic.Bool
	go func() {
		for *until != "" && !hasAppeared.Load() {
			time.Sleep(50 * time.Millisecond)
			_, err := os.Stat(*until)
			hasAppeared.Store(err == nil)
		}
	}()
	more := func(n int) bool { return m.due(n).Sub(m.began) < *duration && !hasAppeared.Load() }
	while(more, func(client, n int) {
		at := m.due(n)
		time.Sleep(time.Until(at))
		request(client, n)
		m.add(time.Since(at))
	})
}

func putOne(client, n int) {
	must(kv(client).Put(ctx, &pb.PutRequest{Key: key(n), Value: value()}))
}

func putOp(n int) *pb.RequestOp {
	put := &pb.PutRequest{Key: key(n), Value: value()}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

func put() {
	m := begin()
	m.paced(putOne)
	m.end()
}

// connectedPut opens all connections before the clock starts, and then runs put.
func connectedPut() {
	times(*connections, func(_, n int) {
		must(kv(n).Range(ctx, &pb.RangeRequest{Key: key(n), Serializable: true}))
	})
	put()
}

// Writes every key once, a batch to a transaction.
func writeAll(m *measurement) {
	times(*keys / *stride / *batch, func(client, n int) {
		txn, at := &pb.TxnRequest{}, time.Now()
		for more := range *batch {
			txn.Success = append(txn.Success, putOp((n**batch+more)**stride))
		}
		must(kv(client).Txn(ctx, txn))
		m.add(time.Since(at))
	})
}

func fill() {
	m := begin()
	writeAll(m)
	m.end()
}

// What kube-apiserver does: read a key, then replace it if it is the same, or else read it again.
func mixed() {
	m := begin()
	m.paced(func(client, _ int) {
		n := rand.IntN(*keys)
		get := &pb.RangeRequest{Key: key(n)}
		same := &pb.Compare_ModRevision{}
		for _, found := range must(kv(client).Range(ctx, get)).Kvs {
			same.ModRevision = found.ModRevision
		}
		must(kv(client).Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: key(n), Target: pb.Compare_MOD, TargetUnion: same}},
			Success: []*pb.RequestOp{putOp(n)},
			Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}},
		}))
	})
	m.end()
}

func openWatch(client int) pb.Watch_WatchClient {
	return must(pb.NewWatchClient(connection(client)).Watch(ctx))
}

func addWatcher(stream pb.Watch_WatchClient, create *pb.WatchCreateRequest) {
	request := &pb.WatchRequest_CreateRequest{CreateRequest: create}
	check(stream.Send(&pb.WatchRequest{RequestUnion: request}))
	if answer := must(stream.Recv()); !answer.Created || answer.Canceled {
		log.Fatalf("no watcher was created: %v", answer)
	}
}

// Reads so many events of all keys, which must come in the order of their revisions, without a gap.
func readEvents(stream pb.Watch_WatchClient, count int, each func()) {
	for last := int64(1); count > 0; {
		answer := must(stream.Recv())
		if answer.Canceled {
			log.Fatalf("the watcher was canceled with %d events to come", count)
		}
		for _, event := range answer.Events {
			if step := event.Kv.ModRevision - last; step != 0 && step != 1 {
				log.Fatalf("revision %d follows %d", event.Kv.ModRevision, last)
			}
			last, count = event.Kv.ModRevision, count-1
			each()
		}
	}
}

// The latency of an event is the time from before its put until a watcher has it.
func watch(withStalled bool) {
	streams := make([]pb.Watch_WatchClient, *clients)
	times(*clients, func(_, n int) {
		streams[n] = openWatch(n)
		for watcher := n; watcher < *watchers; watcher += *clients {
			addWatcher(streams[n], &pb.WatchCreateRequest{Key: key(watcher)})
		}
	})
	var stalled pb.Watch_WatchClient
	if withStalled {
		stalled = openWatch(0)
		addWatcher(stalled, &pb.WatchCreateRequest{Key: key(0), RangeEnd: behindKeys()})
	}
	writes := cmp.Or(*writes, int(math.Round(*rate*duration.Seconds())))
	var awaited sync.WaitGroup
	awaited.Add(writes * *watchers / *keys)
	// Each garbage collection here delays the events by tens of milliseconds, and would set the p99.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(1 << 30)
	m := begin()
	for _, stream := range streams {
		go func() {
			for {
				for _, event := range must(stream.Recv()).Events {
					m.add(age(event.Kv.Value))
					awaited.Done()
				}
			}
		}()
	}
	times(writes, func(client, n int) {
		time.Sleep(time.Until(m.due(n)))
		putOne(client, n)
	})
	lost := time.AfterFunc(time.Minute, func() { log.Fatal("events are missing") })
	awaited.Wait()
	m.end()
	if withStalled {
		io.Copy(io.Discard, os.Stdin)
		readEvents(stalled, writes, func() {})
	}
	lost.Stop()
}

// The latency of an event is the time since the watch was asked for.
func replay() {
	writeAll(&measurement{})
	stream, m := openWatch(0), begin()
	addWatcher(stream, &pb.WatchCreateRequest{Key: key(0), RangeEnd: behindKeys(), StartRevision: 2})
	readEvents(stream, *keys, func() { m.add(time.Since(m.began)) })
	m.end()
}

func grant(client int, ttl float64) int64 {
	request := &pb.LeaseGrantRequest{TTL: int64(math.Ceil(ttl))}
	return must(pb.NewLeaseClient(connection(client)).LeaseGrant(ctx, request)).ID
}

func keepAlive() {
	leases, streams := make([]int64, *clients), make([]pb.Lease_LeaseKeepAliveClient, *clients)
	times(*clients, func(_, n int) {
		leases[n] = grant(n, 60)
		streams[n] = must(pb.NewLeaseClient(connection(n)).LeaseKeepAlive(ctx))
	})
	m := begin()
	m.paced(func(client, _ int) {
		check(streams[client].Send(&pb.LeaseKeepAliveRequest{ID: leases[client]}))
		if must(streams[client].Recv()).TTL != 60 {
			log.Fatal("a lease was not renewed")
		}
	})
	m.end()
}

// retried repeats a call that an overloaded server has timed out or rejected, for up to ten
// minutes. etcd can stay overloaded for several minutes while it revokes leases.
func retried[T any](call func() (T, error)) T {
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		response, err := call()
		// etcd sends the rejection of a lease grant with the code Unknown.
		answer := status.Convert(err)
		isOverloaded := answer.Code() == codes.Unavailable ||
			answer.Message() == "etcdserver: too many requests" ||
			strings.HasPrefix(answer.Message(), "etcdserver: request timed out")
		if !isOverloaded || time.Since(start) > 10*time.Minute {
			return must(response, err)
		}
	}
}

// Leases with a key each end within one second. Reports the puts made meanwhile, and the time from
// the start of that second until no such key is left.
func expire() {
	second, leased := time.Now().Add(*duration), *prefix
	send := func(client int, request *pb.PutRequest) {
		retried(func() (*pb.PutResponse, error) { return kv(client).Put(ctx, request) })
	}
	times(*keys, func(client, n int) {
		lease := retried(func() (*pb.LeaseGrantResponse, error) {
			ttl := time.Until(second).Seconds()
			if ttl < 3 {
				log.Fatalf("only %d leases could be granted in time", n)
			}
			request := &pb.LeaseGrantRequest{TTL: int64(math.Ceil(ttl))}
			return pb.NewLeaseClient(connection(client)).LeaseGrant(ctx, request)
		})
		send(client, &pb.PutRequest{Key: key(n), Lease: lease.ID})
	})
	all := &pb.RangeRequest{Key: []byte(leased), RangeEnd: behindKeys(), CountOnly: true}
	count := func() int64 {
		return retried(func() (*pb.RangeResponse, error) { return kv(0).Range(ctx, all) }).Count
	}
	time.Sleep(time.Until(second) - time.Second)
	if left := count(); left != int64(*keys) {
		log.Fatalf("%d leases have ended early", int64(*keys)-left)
	}
	time.Sleep(time.Until(second))
	m := begin()
	var isOver atomic.Bool
	go func() {
		for count() > 0 {
			time.Sleep(200 * time.Millisecond)
		}
		isOver.Store(true)
	}()
	*prefix, *clients = "beside/", 100
	while(func(int) bool { return !isOver.Load() }, func(client, n int) {
		due := m.due(n)
		time.Sleep(time.Until(due))
		send(client, &pb.PutRequest{Key: key(n), Value: value()})
		m.add(time.Since(due))
	})
	m.endAfter(time.Since(second))
}
