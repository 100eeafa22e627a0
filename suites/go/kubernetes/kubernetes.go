// Command etcd-kubernetes sends the requests that kube-apiserver sends, for `cargo xtask bench`.
//
// The load "update" creates the objects and then updates each one, while one client per member
// watches them all. The load "list" reads those objects in pages. Both verify every response, and
// exit with an error if an object or an event is missing or wrong.
//
// A load prints "begin" when it is set up, then "end COUNT SECONDS P50_MS P99_MS". It exits when
// its standard input is closed.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"suites/internal/certs"
	"suites/internal/must"
)

const (
	prefix      = "/registry/pods/"
	prefixEnd   = "/registry/pods0"
	objectBytes = 3000
	writers     = 48
	pageSize    = 500
	// timeout ends a load that waits for a response or an event that never arrives.
	timeout = 10 * time.Minute
)

var (
	endpoints    = flag.String("endpoints", "", "comma-separated members")
	objects      = flag.Int("objects", 20000, "number of objects")
	lists        = flag.Int("lists", 12, "number of times that all objects are listed")
	certificates = flag.String("certificates", "", "directory with ca.crt, client.crt and client.key")

	ctx = context.Background()
	// members has one connection to each member.
	members []*grpc.ClientConn
)

func main() {
	flag.Parse()
	large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		security := grpc.WithTransportCredentials(transport())
		members = append(members, must.Get(grpc.NewClient(endpoint, security, large)))
	}
	time.AfterFunc(timeout, func() { log.Fatalf("the load did not finish within %v", timeout) })
	switch flag.Arg(0) {
	case "update":
		update()
	case "list":
		list()
	default:
		log.Fatalf("unknown load %q: use update or list", flag.Arg(0))
	}
	must.Get(io.Copy(io.Discard, os.Stdin))
}

// transport returns mutual TLS if there are certificates, and plain text otherwise.
func transport() credentials.TransportCredentials {
	if *certificates == "" {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(certs.Client(*certificates))
}

// kv returns a client of one member. Consecutive numbers use different members.
func kv(client int) pb.KVClient { return pb.NewKVClient(members[client%len(members)]) }

// key returns the key of object n. Keys sort in the order of their numbers.
func key(n int) []byte { return fmt.Appendf(nil, "%snamespace-%04d/pod-%08d", prefix, n/100, n) }

// checksum covers a key, its version, and the part of its value after the checksum.
func checksum(key []byte, version int64, value []byte) uint32 {
	seed := crc32.ChecksumIEEE(key) + uint32(version)
	return crc32.Update(seed, crc32.IEEETable, value[4:])
}

// newValue returns random bytes that start with their checksum.
func newValue(key []byte, version int64) []byte {
	value := make([]byte, objectBytes)
	must.Get(rand.Read(value))
	binary.LittleEndian.PutUint32(value, checksum(key, version, value))
	return value
}

// verify exits unless the value was created for this version of this key.
func verify(key []byte, version int64, value []byte) {
	if len(value) != objectBytes || binary.LittleEndian.Uint32(value) != checksum(key, version, value) {
		log.Fatalf("version %d of %s has a wrong value", version, key)
	}
}

// write stores a version of object n if its mod revision is still guard. It returns the new mod
// revision and the latency.
func write(client, n int, version, guard int64) (int64, time.Duration) {
	key := key(n)
	same := &pb.Compare_ModRevision{ModRevision: guard}
	put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: newValue(key, version)}}
	get := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}
	start := time.Now()
	response := must.Get(kv(client).Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: same}},
		Success: []*pb.RequestOp{{Request: put}},
		Failure: []*pb.RequestOp{{Request: get}},
	}))
	if !response.Succeeded {
		log.Fatalf("the mod revision of %s is not %d", key, guard)
	}
	return response.Header.Revision, time.Since(start)
}

// writeAll stores a version of every object, and returns the latencies. It replaces the objects'
// mod revisions in revisions. Each object belongs to one writer, so no transaction may fail.
func writeAll(version int64, revisions []int64) []time.Duration {
	latencies := make([]time.Duration, *objects)
	var all sync.WaitGroup
	for writer := range writers {
		all.Go(func() {
			for n := writer; n < *objects; n += writers {
				revisions[n], latencies[n] = write(writer, n, version, revisions[n])
			}
		})
	}
	all.Wait()
	return latencies
}

// watch creates a watcher of all objects, for the changes after a revision.
func watch(member *grpc.ClientConn, after int64) pb.Watch_WatchClient {
	stream := must.Get(pb.NewWatchClient(member).Watch(ctx))
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(prefixEnd), StartRevision: after + 1, PrevKv: true,
	}}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		log.Fatal(err)
	}
	if response := must.Get(stream.Recv()); !response.Created || response.Canceled {
		log.Fatalf("no watcher was created: %v", response)
	}
	return stream
}

// readEvents reads one update of each object, with consecutive revisions.
func readEvents(stream pb.Watch_WatchClient, after int64) {
	for last := after; last < after+int64(*objects); {
		response := must.Get(stream.Recv())
		if response.Canceled {
			log.Fatalf("the watcher was canceled after revision %d", last)
		}
		for _, event := range response.Events {
			if last++; event.Kv.ModRevision != last || event.PrevKv == nil {
				log.Fatalf("expected revision %d with its previous value, got %v", last, event)
			}
			verify(event.Kv.Key, 2, event.Kv.Value)
			verify(event.Kv.Key, 1, event.PrevKv.Value)
		}
	}
}

// update creates the objects, and measures one update of each until all watchers have its event.
func update() {
	revisions := make([]int64, *objects)
	writeAll(1, revisions)
	created := slices.Max(revisions)
	var watchers sync.WaitGroup
	for n, member := range members {
		// A linearizable read waits until the member has applied all creations.
		must.Get(kv(n).Range(ctx, &pb.RangeRequest{Key: key(0)}))
		stream := watch(member, created)
		watchers.Go(func() { readEvents(stream, created) })
	}
	start := begin()
	latencies := writeAll(2, revisions)
	watchers.Wait()
	end(start, latencies)
}

// listOnce reads all objects in pages, at the revision of the first page.
func listOnce(client int) {
	request := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefixEnd), Limit: pageSize}
	seen := 0
	for more := true; more; {
		page := must.Get(kv(client).Range(ctx, request))
		if left := *objects - seen; page.Count != int64(left) || len(page.Kvs) != min(left, pageSize) {
			log.Fatalf("a page has %d of %d objects, but %d are left", len(page.Kvs), page.Count, left)
		}
		for _, object := range page.Kvs {
			if !bytes.Equal(object.Key, key(seen)) {
				log.Fatalf("expected %s, got %s", key(seen), object.Key)
			}
			verify(object.Key, 2, object.Value)
			seen++
		}
		if request.Revision == 0 {
			request.Revision = page.Header.Revision
		}
		request.Key, more = append(key(seen-1), 0), page.More
	}
	if seen != *objects {
		log.Fatalf("the list has %d of %d objects", seen, *objects)
	}
}

// list measures complete lists of the updated objects, one at a time and from each member in turn.
func list() {
	for n := range members {
		// Connect before the measurement starts.
		must.Get(kv(n).Range(ctx, &pb.RangeRequest{Key: key(0)}))
	}
	var latencies []time.Duration
	start := begin()
	for n := range *lists {
		at := time.Now()
		listOnce(n)
		latencies = append(latencies, time.Since(at))
	}
	end(start, latencies)
}

// begin announces the start of the measurement, and returns its time.
func begin() time.Time {
	fmt.Println("begin")
	return time.Now()
}

// end prints the result of the measurement.
func end(start time.Time, latencies []time.Duration) {
	seconds := time.Since(start).Seconds()
	slices.Sort(latencies)
	ms := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1e3 }
	fmt.Println("end", len(latencies), seconds, ms(50), ms(99))
}
