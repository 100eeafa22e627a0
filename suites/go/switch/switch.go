// Command etcd-switch is the client of `cargo xtask switch`.
//
// Usage: etcd-switch CERTIFICATES ENDPOINTS COMMAND NUMBER
//
//	fill COUNT       writes that many keys of 1 KiB.
//	history SEED     makes random changes, and those that are hard to mirror.
//	digest REVISION  prints checksums of the keys at each revision from that one on, and the leases.
//	nospace ID       raises a NOSPACE alarm for that member, and clears it.
//	load RATE        writes and watches keys, and holds a lock for which another client waits.
//	kubernetes RATE  creates and watches ConfigMaps. The endpoint is an API server.
//
// The last two print "begin", and run until their standard input is closed. They fail if an
// acknowledged write or its event is lost, and otherwise print their counts as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"suites/internal/certs"
	"suites/internal/must"
)

const (
	timeout = time.Minute
	lockTTL = 5
)

var ctx = context.Background()

func fill(client *clientv3.Client, count int, prefix, value string) {
	var puts []clientv3.Op
	for number := range count {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, number), value))
	}
	for batch := range slices.Chunk(puts, 100) {
		must.Get(client.Txn(ctx).Then(batch...).Commit())
	}
}

func history(client *clientv3.Client, seed int) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	key := func() string { return fmt.Sprint("key/", random.IntN(40)) }
	// The second lease reuses the ID of the first, with another TTL.
	lease := clientv3.LeaseID(seed)
	for _, ttl := range []int64{900, 700} {
		must.Get(clientv3.RetryLeaseClient(client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(lease), TTL: ttl}))
		for range 40 {
			puts := clientv3.OpPut(key(), fmt.Sprint(random.Int()))
			choices := []clientv3.Op{
				puts,
				clientv3.OpPut(key(), "", clientv3.WithLease(lease)),
				clientv3.OpDelete(key()),
				clientv3.OpDelete(key(), clientv3.WithPrefix()),
				clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("last", key()), puts}, nil),
			}
			must.Get(client.Do(ctx, choices[random.IntN(len(choices))]))
		}
		if ttl == 900 {
			must.Get(client.Revoke(ctx, lease))
		}
	}
	must.Get(client.Grant(ctx, 800))
	// etcd's check for duplicate keys misses a range without an end.
	must.Get(client.Put(ctx, "twice", "1"))
	must.Get(client.Txn(ctx).Then(clientv3.OpDelete("twice", clientv3.WithFromKey()), clientv3.OpPut("twice", "2")).Commit())
	// These keys add up to 3 MB, so their deletion fits in no log entry.
	fill(client, 1000, strings.Repeat("large", 600), "")
	must.Get(client.Delete(ctx, "large", clientv3.WithPrefix()))
}

func checksum(kvs ...*mvccpb.KeyValue) uint32 {
	sum := crc32.NewIEEE()
	for _, kv := range kvs {
		must.Get(fmt.Fprintln(sum, string(kv.Key), string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	return sum.Sum32()
}

func digest(client *clientv3.Client, first int64) {
	last := must.Get(client.Get(ctx, "any")).Header.Revision
	for revision := first; revision <= last; revision++ {
		all := must.Get(client.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision)))
		fmt.Println("keys", revision, all.Count, checksum(all.Kvs...))
	}
	responses := client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(first))
	for revision := first; revision < last; {
		response := <-responses
		must.Do(response.Err())
		for _, event := range response.Events {
			revision = event.Kv.ModRevision
			fmt.Println("event", revision, event.Type, checksum(event.Kv))
		}
	}
	var leases []string
	for _, lease := range must.Get(client.Leases(ctx)).Leases {
		found := must.Get(client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()))
		leases = append(leases, fmt.Sprintln("lease", lease.ID, found.GrantedTTL, len(found.Keys)))
	}
	slices.Sort(leases)
	fmt.Print(strings.Join(leases, ""))
}

// ledger compares the acknowledged writes with the events. Both map a unique name to a revision.
type ledger struct {
	sync.Mutex
	written, seen sync.Map

	Writes, Failed, LongestMs int64
	IsLockLost                bool
}

func (book *ledger) run(rate int, write func(name string) (revision string, err error)) {
	var stopped atomic.Bool
	go func() {
		must.Get(io.Copy(io.Discard, os.Stdin))
		stopped.Store(true)
	}()
	fmt.Println("begin")
	var requests sync.WaitGroup
	for ticks := time.Tick(time.Second / time.Duration(rate)); !stopped.Load(); <-ticks {
		requests.Go(func() {
			name := fmt.Sprint("load-", rand.Uint64())
			start := time.Now()
			revision, err := write(name)
			book.Lock()
			defer book.Unlock()
			book.Writes++
			book.LongestMs = max(book.LongestMs, time.Since(start).Milliseconds())
			if err != nil {
				book.Failed++
			} else {
				book.written.Store(name, revision)
			}
		})
	}
	requests.Wait()
	end := time.Now().Add(timeout)
	for name, revision := range book.written.Range {
		for !book.seen.CompareAndDelete(name, revision) {
			if time.Now().After(end) {
				log.Fatalf("the event of %s at revision %s is lost", name, revision)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// report checks that the store has every acknowledged write, and prints the counts.
func (book *ledger) report(stored map[string]string) {
	for name, revision := range book.written.Range {
		if stored[name.(string)] != revision {
			log.Fatalf("the write of %s at revision %s is lost", name, revision)
		}
	}
	book.Lock()
	fmt.Println(string(must.Get(json.Marshal(book))))
}

func load(client *clientv3.Client, rate int) {
	var book ledger
	name := fmt.Sprint("lock-", rand.Uint64())
	session := func() *concurrency.Session {
		return must.Get(concurrency.NewSession(client, concurrency.WithTTL(lockTTL)))
	}
	holder := session()
	must.Do(concurrency.NewMutex(holder, name).Lock(ctx))
	waiter := concurrency.NewMutex(session(), name)
	go func() {
		// This returns when the waiter gets the lock, or when the holder's session ends.
		err := waiter.Lock(holder.Ctx())
		log.Printf("the wait for the lock has ended: %v", err)
		book.Lock()
		defer book.Unlock()
		book.IsLockLost = true
	}()
	responses := client.Watch(ctx, "load-", clientv3.WithPrefix())
	go func() {
		for response := range responses {
			must.Do(response.Err())
			for _, event := range response.Events {
				book.seen.Store(string(event.Kv.Key), fmt.Sprint(event.Kv.ModRevision))
			}
		}
	}()
	book.run(rate, func(name string) (string, error) {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		put, err := client.Put(limited, name, "")
		if err != nil {
			return "", err
		}
		return fmt.Sprint(put.Header.Revision), nil
	})
	stored := map[string]string{}
	for _, kv := range must.Get(client.Get(ctx, "load-", clientv3.WithPrefix())).Kvs {
		stored[string(kv.Key)] = fmt.Sprint(kv.ModRevision)
	}
	book.report(stored)
}

// object has the fields of a ConfigMap, of a list and of a watch event.
type object struct {
	Metadata struct{ Name, ResourceVersion string }
	Items    []object
	Object   *object
}

func decode(response *http.Response, err error) (found object, _ error) {
	if err != nil {
		return found, err
	}
	defer func() { must.Do(response.Body.Close()) }()
	if response.StatusCode >= http.StatusMultipleChoices {
		return found, fmt.Errorf("status %s", response.Status)
	}
	err = json.NewDecoder(response.Body).Decode(&found)
	return found, err
}

func kubernetes(client *http.Client, server string, rate int) {
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(time.Second) {
		if response, err := client.Get(server + "/readyz"); err == nil && response.StatusCode == http.StatusOK {
			break
		}
	}
	lists := func() (counts []string) {
		for line := range strings.Lines(string(must.Get(io.ReadAll(must.Get(client.Get(server + "/metrics")).Body)))) {
			if strings.HasPrefix(line, "apiserver_watch_cache_initializations_total") {
				counts = append(counts, line)
			}
		}
		return counts
	}
	var book ledger
	url := server + "/api/v1/namespaces/kube-system/configmaps"
	version := must.Get(decode(client.Get(url))).Metadata.ResourceVersion
	go func() {
		// The API server closes a watch that is too slow for a burst, so resume it as an informer does.
		for {
			events := json.NewDecoder(must.Get(client.Get(url + "?watch=true&resourceVersion=" + version)).Body)
			for event := (object{}); events.Decode(&event) == nil; event = (object{}) {
				if version = event.Object.Metadata.ResourceVersion; version == "" {
					log.Fatal("the watch cannot resume without a new list")
				}
				book.seen.Store(event.Object.Metadata.Name, version)
			}
		}
	}()
	before := lists()
	book.run(rate, func(name string) (string, error) {
		body := strings.NewReader(fmt.Sprintf(`{"metadata": {"name": %q}}`, name))
		created, err := decode(client.Post(url, "application/json", body))
		return created.Metadata.ResourceVersion, err
	})
	if after := lists(); len(before) == 0 || !slices.Equal(before, after) {
		log.Fatalf("watch caches have listed again: %v", after)
	}
	stored := map[string]string{}
	for _, item := range must.Get(decode(client.Get(url))).Items {
		stored[item.Metadata.Name] = item.Metadata.ResourceVersion
	}
	book.report(stored)
}

func main() {
	tls := certs.Client(os.Args[1])
	connect := func() *clientv3.Client {
		return must.Get(clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[2], ","), TLS: tls, Logger: zap.NewNop()}))
	}
	switch number := must.Get(strconv.Atoi(os.Args[4])); os.Args[3] {
	case "nospace":
		for _, action := range []pb.AlarmRequest_AlarmAction{pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE} {
			alarm := &pb.AlarmRequest{Action: action, MemberID: uint64(number), Alarm: pb.AlarmType_NOSPACE}
			must.Get(pb.NewMaintenanceClient(connect().ActiveConnection()).Alarm(ctx, alarm))
		}
	case "fill":
		fill(connect(), number, "fill/", strings.Repeat("v", 1024))
	case "history":
		history(connect(), number)
	case "digest":
		digest(connect(), int64(number))
	case "load":
		load(connect(), number)
	case "kubernetes":
		kubernetes(&http.Client{Transport: &http.Transport{TLSClientConfig: tls, ForceAttemptHTTP2: true}}, os.Args[2], number)
	default:
		log.Fatalf("unknown command %q", os.Args[3])
	}
}
