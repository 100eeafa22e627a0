// Command etcd-large offers the load of a very large Kubernetes cluster, for `cargo xtask bench`.
//
// It creates the nodes' Lease objects and the pods, and prints "begin". It then reads lines of the
// form "RATE SECONDS COMPACTS", offers that many writes per second, and prints
// "end COMPLETED_PER_SECOND P99_MS FAILURES TERM EXPIRED_LEASES". It exits when its input is closed.
// It logs each kind of failure once per step.
// With --rate, it offers only that rate, and prints "end COUNT SECONDS P50_MS P99_MS".
//
// Of 16 writes, 13 update a Lease object, one updates a pod, and two create an event with a TTL.
// Each member has a watcher of the Lease objects and one of the pods. Every second, a client lists
// a page of pods and renews 100 etcd leases. If COMPACTS is true, the history is compacted in the
// middle of the step.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"suites/internal/certs"
	"suites/internal/must"
	"suites/internal/pipeline"
)

const (
	// inFlightMax stands for the concurrency limits of the API servers. A write beyond it is not sent.
	// With --rate, it waits instead, because it would count as a failure of the server.
	inFlightMax = 2000
	// writeTimeout also is the latency that a failed write counts as.
	writeTimeout       = 5 * time.Second
	renewedLeases      = 100
	renewedTTL         = 10
	pageSize           = 500
	eventTTL           = 60
	eventLeaseInterval = 10 * time.Second
)

var (
	endpoints    = flag.String("endpoints", "", "comma-separated members")
	nodes        = flag.Int("nodes", 130000, "number of Lease objects")
	podCount     = flag.Int("pods", 10000, "number of pods")
	fixedRate    = flag.Float64("rate", 0, "writes per second of a single step, in which nothing may fail")
	duration     = flag.Duration("for", 10*time.Second, "duration of that step")
	certificates = flag.String("certificates", "", "directory with ca.crt, client.crt and client.key")

	ctx = context.Background()
	// members has one connection to each member.
	members []*grpc.ClientConn
	// eventWriters has one more to each member.
	eventWriters []pb.KVClient
	// noise is the source of all values. It cannot be compressed.
	noise = make([]byte, 1<<20)

	leases, pods *resource
	// eventLease is the ID of the etcd lease that new events get.
	eventLease atomic.Int64
	// revision and term are the latest ones that a response has reported.
	revision, term atomic.Int64
	// expired counts the renewed leases that have expired anyway.
	expired atomic.Int64
	// failures counts the requests and watches that have failed in a step.
	failures atomic.Int64
	// logged has the messages of those failures.
	logged sync.Map
	// written counts the writes of all steps, so that each step continues with the next objects.
	written int
)

// resource is a kind of Kubernetes object, with its own connection to each member.
type resource struct {
	prefix      string
	objectBytes int
	members     []*grpc.ClientConn
	writers     []pb.KVClient
	// revisions has the mod revision of each object, which guards its next update.
	revisions []atomic.Int64
	// watched has the latest revision that the watcher on each member has received.
	watched []atomic.Int64
	// latest is the revision of the latest acknowledged update.
	latest atomic.Int64
}

func main() {
	flag.Parse()
	must.Get(rand.Read(noise))
	debug.SetGCPercent(400)
	members, eventWriters = connect(), connectWriters()
	leases = create("/registry/leases/kube-node-lease/", 500, *nodes)
	pods = create("/registry/pods/", 15000, *podCount)
	eventLease.Store(grant(eventTTL))
	revision.Store(pods.latest.Load())
	go listPods()
	go rotateEventLease()
	for range renewedLeases {
		go renew(grant(renewedTTL))
	}
	fmt.Println("begin")
	if *fixedRate > 0 {
		result := step(*fixedRate, duration.Seconds(), false)
		if failed := int64(len(result.latencies)) - result.completed + failures.Load() + expired.Load(); failed > 0 {
			log.Fatalf("%d requests or leases have failed at %v writes per second", failed, *fixedRate)
		}
		fmt.Println("end", result.completed, result.seconds, result.ms(50), result.ms(99))
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var rate, seconds float64
		var compacts bool
		must.Get(fmt.Sscan(input.Text(), &rate, &seconds, &compacts))
		logged.Clear()
		result := step(rate, seconds, compacts)
		perSecond := float64(result.completed) / result.seconds
		fmt.Println("end", perSecond, result.ms(99), failures.Swap(0), term.Load(), expired.Load())
	}
}

func connect() (connections []*grpc.ClientConn) {
	security := insecure.NewCredentials()
	if *certificates != "" {
		security = credentials.NewTLS(certs.Client(*certificates))
	}
	large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		connections = append(connections, must.Get(grpc.NewClient(endpoint, grpc.WithTransportCredentials(security), large)))
	}
	return connections
}

// connectWriters returns clients that need little CPU time, but have only small unary calls.
func connectWriters() (writers []pb.KVClient) {
	var security *tls.Config
	if *certificates != "" {
		security = certs.Client(*certificates)
	}
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		writers = append(writers, pb.NewKVClient(pipeline.New(endpoint, security)))
	}
	return writers
}

// raise stores a value if it is greater than the current one.
func raise(current *atomic.Int64, value int64) {
	for old := current.Load(); old < value && !current.CompareAndSwap(old, value); {
		old = current.Load()
	}
}

func put(key []byte, n, size int, lease int64) *pb.RequestOp {
	value := noise[n*61%(len(noise)-size):][:size]
	request := &pb.PutRequest{Key: key, Value: value, Lease: lease}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func (r *resource) key(object int) []byte { return fmt.Appendf(nil, "%s%08d", r.prefix, object) }

// end returns the first key after the resource's prefix.
func (r *resource) end() []byte { return []byte(strings.TrimSuffix(r.prefix, "/") + "0") }

// create writes the objects of a resource, and starts its watchers.
func create(prefix string, objectBytes, count int) *resource {
	const batch = 50
	r := &resource{prefix: prefix, objectBytes: objectBytes, members: connect(), writers: connectWriters()}
	r.revisions, r.watched = make([]atomic.Int64, count), make([]atomic.Int64, len(members))
	for first := 0; first < count; first += batch {
		txn := &pb.TxnRequest{}
		for object := first; object < min(first+batch, count); object++ {
			txn.Success = append(txn.Success, put(r.key(object), object, objectBytes, 0))
		}
		r.latest.Store(must.Get(pb.NewKVClient(members[0]).Txn(ctx, txn)).Header.Revision)
		for object := range txn.Success {
			r.revisions[first+object].Store(r.latest.Load())
		}
	}
	for member := range r.members {
		r.watched[member].Store(r.latest.Load())
		go r.watch(member)
	}
	return r
}

// watch follows a resource. Like kube-apiserver, it starts again if it falls behind a compaction.
func (r *resource) watch(member int) {
	for start := r.watched[member].Load() + 1; ; start = r.latest.Load() {
		watching, cancel := context.WithCancel(ctx)
		stream := must.Get(pb.NewWatchClient(r.members[member]).Watch(watching))
		request := &pb.WatchCreateRequest{Key: []byte(r.prefix), RangeEnd: r.end(), StartRevision: start, PrevKv: true}
		err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
		for err == nil {
			var response *pb.WatchResponse
			if response, err = stream.Recv(); err != nil || response.Canceled {
				break
			}
			for _, event := range response.Events {
				if len(event.Kv.Value) != r.objectBytes {
					log.Fatalf("the event of %s has a wrong value", event.Kv.Key)
				}
				raise(&r.watched[member], event.Kv.ModRevision)
			}
		}
		succeeded(fmt.Errorf("a watch has ended: %v", err))
		cancel()
	}
}

// isWatched returns whether every watcher has received the latest update.
func (r *resource) isWatched() bool {
	for member := range r.watched {
		if r.watched[member].Load() < r.latest.Load() {
			return false
		}
	}
	return true
}

// guarded writes a key if its mod revision is still guard, and otherwise reads it.
func guarded(member pb.KVClient, guard int64, write *pb.RequestOp) (*pb.TxnResponse, error) {
	key := write.GetRequestPut().Key
	same := &pb.Compare_ModRevision{ModRevision: guard}
	read := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}
	limited, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	response, err := member.Txn(limited, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: same}},
		Success: []*pb.RequestOp{write},
		Failure: []*pb.RequestOp{{Request: read}},
	})
	if succeeded(err) {
		raise(&revision, response.Header.Revision)
		raise(&term, int64(response.Header.RaftTerm))
	}
	return response, err
}

// update changes one object. After an earlier update has timed out, it needs a second attempt.
func (r *resource) update(n int) bool {
	object := n % len(r.revisions)
	for {
		write := put(r.key(object), n, r.objectBytes, 0)
		response, err := guarded(r.writers[n%len(r.writers)], r.revisions[object].Load(), write)
		if err != nil {
			return false
		}
		if response.Succeeded {
			raise(&r.revisions[object], response.Header.Revision)
			raise(&r.latest, response.Header.Revision)
			return true
		}
		raise(&r.revisions[object], response.Responses[0].GetResponseRange().Kvs[0].ModRevision)
	}
}

// write sends the nth write of the load, and returns whether it succeeded.
func write(n int) bool {
	switch cycle, position := n/16, n%16; {
	case position < 13:
		return leases.update(cycle*13 + position)
	case position == 13:
		return pods.update(cycle)
	default:
		event := put(fmt.Appendf(nil, "/registry/events/%012d", n), n, 700, eventLease.Load())
		response, err := guarded(eventWriters[n%len(eventWriters)], 0, event)
		return err == nil && response.Succeeded
	}
}

func grant(ttl int64) int64 {
	return must.Get(pb.NewLeaseClient(members[0]).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: ttl})).ID
}

// renew sends a keep-alive every second until the lease has expired.
func renew(id int64) {
	member := members[uint64(id)%uint64(len(members))]
	for ; ; time.Sleep(time.Second) {
		stream, err := pb.NewLeaseClient(member).LeaseKeepAlive(ctx)
		for err == nil && stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) == nil {
			var response *pb.LeaseKeepAliveResponse
			if response, err = stream.Recv(); err == nil && response.TTL <= 0 {
				expired.Add(1)
				return
			}
			time.Sleep(time.Second)
		}
	}
}

// succeeded counts an error as a failure.
func succeeded(err error) bool {
	if err != nil {
		failures.Add(1)
		if _, isKnown := logged.LoadOrStore(err.Error(), true); !isKnown {
			log.Print(err)
		}
	}
	return err == nil
}

// rotateEventLease gives later events a new lease, long before the previous one expires.
func rotateEventLease() {
	for round := 0; ; round++ {
		time.Sleep(eventLeaseInterval)
		member := members[round%len(members)]
		lease, err := pb.NewLeaseClient(member).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: eventTTL})
		if succeeded(err) {
			eventLease.Store(lease.ID)
		}
	}
}

func compact(upTo int64) {
	_, err := pb.NewKVClient(members[int(upTo)%len(members)]).Compact(ctx, &pb.CompactionRequest{Revision: upTo})
	succeeded(err)
}

// listPods reads the next page of pods every second.
func listPods() {
	for round := 0; ; round++ {
		time.Sleep(time.Second)
		first := round * pageSize % len(pods.revisions)
		request := &pb.RangeRequest{Key: pods.key(first), RangeEnd: pods.end(), Limit: pageSize}
		page, err := pb.NewKVClient(pods.members[round%len(members)]).Range(ctx, request)
		if succeeded(err) && len(page.Kvs) != min(pageSize, len(pods.revisions)-first) {
			log.Fatalf("the page at pod %d has %d pods", first, len(page.Kvs))
		}
	}
}

// outcome is the result of offering a rate.
type outcome struct {
	// latencies is sorted. A write's latency counts from when it was due.
	latencies []time.Duration
	completed int64
	// seconds includes the time until every watcher has caught up.
	seconds float64
}

// ms returns a percentile of the latencies in milliseconds.
func (o outcome) ms(percent int) float64 {
	return o.latencies[len(o.latencies)*percent/100].Seconds() * 1e3
}

// step offers a rate.
func step(rate, seconds float64, compacts bool) outcome {
	latencies := slices.Repeat([]time.Duration{writeTimeout}, int(rate*seconds))
	var all sync.WaitGroup
	var completed atomic.Int64
	start, inFlight := time.Now(), make(chan struct{}, inFlightMax)
	before := revision.Load()
	if compacts {
		all.Go(func() {
			time.Sleep(time.Duration(seconds / 2 * float64(time.Second)))
			compact(before)
		})
	}
	for n := range latencies {
		due := start.Add(time.Duration(float64(n) / rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		if len(inFlight) == inFlightMax && *fixedRate == 0 {
			continue
		}

		inFlight <- struct{}{}
		number := written
		written++
		all.Go(func() {
			if write(number) {
				latencies[n] = time.Since(due)
				completed.Add(1)
			}
			<-inFlight
		})
	}
	all.Wait()
	for limit := time.Now().Add(time.Minute); !leases.isWatched() || !pods.isWatched(); {
		if time.Now().After(limit) {
			log.Fatal("the watchers did not receive the latest update within a minute")
		}
		time.Sleep(time.Millisecond)
	}
	took := time.Since(start)
	slices.Sort(latencies)
	return outcome{latencies, completed.Load(), took.Seconds()}
}
