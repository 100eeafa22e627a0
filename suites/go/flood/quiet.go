// This file has the quiet client, which a flood should not disturb.

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"suites/internal/must"
)

const (
	requestInterval = 10 * time.Millisecond
	quietDuration   = 5 * time.Second
	leaseTTL        = 3
	objectPrefix    = registry + "leases/"
	objectBytes     = 500
	// objectCount is so large that an update ends before the next update of the same object is due.
	objectCount = 300
)

type quiet struct {
	client *clientv3.Client

	mutex sync.Mutex
	// revisions has the last known revision of each Lease object.
	revisions []int64
	// events has a channel for each revision, which receives a value when the watch delivers it.
	events    map[int64]chan struct{}
	latencies []time.Duration
	failures  int
}

func runQuiet() {
	prepareQuiet(quietUser).measure()
}

// runShared sends the quiet requests and large puts through one client, as kube-apiserver does.
// It prints the result of the flood when standard input is closed.
func runShared() {
	q := prepareQuiet(floodUser)
	pool := []*grpc.ClientConn{q.client.ActiveConnection()}
	f := &flood{ctx: context.Background(), pool: pool, started: time.Now()}
	f.largePuts()
	q.measure()
	awaitEndOfInput()
	f.report()
}

// prepareQuiet opens the streams ahead of the flood, because etcd's client logs in again for each.
// It then prints "begin", and waits for a line of input.
func prepareQuiet(user string) *quiet {
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	q := &quiet{client: must.Get(logIn(context.Background(), user)), events: map[int64]chan struct{}{}}
	q.revisions = createObjects(ctx, q.client, objectPrefix, objectCount, objectBytes)
	lease := must.Get(q.client.Grant(ctx, leaseTTL)).ID
	renewals := must.Get(q.client.KeepAlive(context.Background(), lease))
	<-renewals
	go func() {
		for range renewals {
		}
		q.fail(errors.New("the lease was lost"))
	}()
	changes := q.client.Watch(context.Background(), objectPrefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-changes
	go func() {
		for response := range changes {
			for _, event := range response.Events {
				q.event(event.Kv.ModRevision) <- struct{}{}
			}
		}
		q.fail(errors.New("the watch was canceled"))
	}()
	fmt.Println("begin")
	bufio.NewScanner(os.Stdin).Scan()
	return q
}

// measure prints "end FAILURES P50_MS P99_MS". Latency counts from when a request was due.
func (q *quiet) measure() {
	kinds := []func(ctx context.Context, object int) error{q.update, q.read}
	count := max(1, int(cmp.Or(*duration, quietDuration)/requestInterval))
	started := time.Now()
	var requests sync.WaitGroup
	for number := range count {
		due := started.Add(time.Duration(number) * requestInterval)
		time.Sleep(time.Until(due))
		requests.Go(func() {
			ctx, cancel := context.WithDeadline(context.Background(), due.Add(timeout))
			defer cancel()
			if err := kinds[number%len(kinds)](ctx, number/len(kinds)%objectCount); err != nil {
				q.fail(err)
			}
			q.locked(func() { q.latencies = append(q.latencies, time.Since(due)) })
		})
	}
	requests.Wait()
	slices.Sort(q.latencies)
	percentile := func(percent int) float64 { return milliseconds(q.latencies[(count*percent-1)/100]) }
	q.locked(func() { fmt.Println("end", q.failures, percentile(50), percentile(99)) })
}

// update renews a Lease object as kube-apiserver does, and waits until the watch delivers the change.
func (q *quiet) update(ctx context.Context, object int) error {
	key := fmt.Sprint(objectPrefix, object)
	var isUnchanged clientv3.Cmp
	q.locked(func() { isUnchanged = clientv3.Compare(clientv3.ModRevision(key), "=", q.revisions[object]) })
	put := clientv3.OpPut(key, string(randomBytes(objectBytes)))
	response, err := q.client.Txn(ctx).If(isUnchanged).Then(put).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return fmt.Errorf("an update failed: %w", err)
	}
	if !response.Succeeded {
		// An earlier update has timed out, but was applied.
		current := response.Responses[0].GetResponseRange().Kvs[0]
		q.locked(func() { q.revisions[object] = current.ModRevision })
		return q.update(ctx, object)
	}
	q.locked(func() { q.revisions[object] = response.Header.Revision })
	select {
	case <-q.event(response.Header.Revision):
		return nil
	case <-ctx.Done():
		return errors.New("a watch event did not arrive in time")
	}
}

func (q *quiet) read(ctx context.Context, object int) error {
	if _, err := q.client.Get(ctx, fmt.Sprint(objectPrefix, object)); err != nil {
		return fmt.Errorf("a read failed: %w", err)
	}
	return nil
}

func (q *quiet) event(revision int64) chan struct{} {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	if q.events[revision] == nil {
		q.events[revision] = make(chan struct{}, 1)
	}
	return q.events[revision]
}

func (q *quiet) fail(err error) {
	q.locked(func() {
		if q.failures == 0 {
			log.Printf("  the quiet client's first failure: %v", err)
		}
		q.failures++
	})
}

func (q *quiet) locked(change func()) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	change()
}
