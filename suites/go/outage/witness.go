// This file has the witness, which is the rest of the world for the clients. It writes the keys that
// they watch, holds the locks that they await, imports data and compacts. It uses whichever member
// works, and its own failures are not counted.

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"suites/internal/must"
)

const (
	// busyInterval equals REQUEST_INTERVAL_MS in suites/src/outages/scenario.rs, which the margins use.
	busyInterval = 500 * time.Millisecond
	// patience is how long a small call may take before the next member is tried as well.
	patience       = 300 * time.Millisecond
	importPatience = 3 * time.Second
	// attemptLimit bounds a call to one member, and witnessLimit all attempts together.
	attemptLimit     = 5 * time.Second
	witnessLimit     = 2 * time.Minute
	importValueBytes = 100_000
	importWriters    = 4
	// catchUpLimit is how long a compaction waits for watchers that are behind.
	catchUpLimit = 5 * time.Second
)

type witness struct {
	*outage
	// members connects on first use, and returns one client for each member.
	members func() []*clientv3.Client
	// current is the member that has responded last.
	current atomic.Int64
	// lease holds the locks.
	lease   clientv3.LeaseID
	imports sync.WaitGroup
	replays []func(first int64)
}

func newWitness(o *outage) *witness {
	return &witness{outage: o, members: sync.OnceValue(func() (clients []*clientv3.Client) {
		eager := backoff.Config{BaseDelay: patience, Multiplier: 1, MaxDelay: patience}
		for _, endpoint := range o.plan.Members.Endpoints {
			config := goConfig(o.plan.Members)
			config.Endpoints = []string{endpoint}
			config.DialOptions = append(config.DialOptions,
				grpc.WithConnectParams(grpc.ConnectParams{Backoff: eager, MinConnectTimeout: connectTimeout}))
			clients = append(clients, must.Get(clientv3.New(config)))
		}
		return clients
	})}
}

// anyMember tries one more member after each pause, and returns the first successful result.
func anyMember[T any](w *witness, pause time.Duration, call func(context.Context, *clientv3.Client) (T, error)) T {
	ctx, cancel := context.WithTimeout(context.Background(), witnessLimit)
	defer cancel()

	members := w.members()
	results := make(chan T, 1)
	for member := w.current.Load(); ctx.Err() == nil; member++ {
		go func() {
			attempt, cancel := context.WithTimeout(ctx, attemptLimit)
			defer cancel()
			if result, err := call(attempt, members[int(member)%len(members)]); err == nil {
				select {
				case results <- result:
					w.current.Store(member)
				default:
				}
			}
		}()

		select {
		case result := <-results:
			return result
		case <-time.After(pause):
		}
	}
	log.Fatalf("no member has served the witness for %v", witnessLimit)
	return <-results
}

func (w *witness) put(pause time.Duration, key, value string, options ...clientv3.OpOption) int64 {
	return anyMember(w, pause, func(ctx context.Context, member *clientv3.Client) (*clientv3.PutResponse, error) {
		return member.Put(ctx, key, value, options...)
	}).Header.Revision
}

func (w *witness) publish(to *topic) int64 {
	revision := w.put(patience, to.prefix+"key", "value")
	to.record(revision)
	return revision
}

func (w *witness) prepare() {
	w.lease = anyMember(w, attemptLimit, func(ctx context.Context, member *clientv3.Client) (*clientv3.LeaseGrantResponse, error) {
		return member.Grant(ctx, waiterTTL)
	}).ID
}

func (w *witness) keepBusy() {
	for w.sleep(busyInterval) {
		w.publish(w.busy)
	}
}

// occupy takes a lock that no client has asked for yet. The oldest key below its name holds a lock.
func (w *witness) occupy(name string) {
	w.put(attemptLimit, name+"/witness", "", clientv3.WithLease(w.lease))
}

// awaitContender returns when a client has joined the queue of an occupied lock.
func (w *witness) awaitContender(name string) {
	for end := time.Now().Add(setupLimit); time.Now().Before(end); time.Sleep(pollInterval) {
		queue := anyMember(w, attemptLimit, func(ctx context.Context, member *clientv3.Client) (*clientv3.GetResponse, error) {
			return member.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		})
		if queue.Count > 1 {
			return
		}
	}
	log.Fatalf("no client has asked for the lock %s", name)
}

// timeToLive returns how long a lease has left, rounded down to seconds.
func (w *witness) timeToLive(lease int64) (left time.Duration, err error) {
	members := w.members()
	err = within(time.Second, func(ctx context.Context) error {
		response, err := members[int(w.current.Load())%len(members)].TimeToLive(ctx, clientv3.LeaseID(lease))
		if err == nil {
			left = time.Duration(min(response.TTL, waiterTTL)) * time.Second
		}
		return err
	})
	return left, err
}

// compact removes all history. It first waits for the watchers that have events to receive, because
// it would otherwise be a matter of luck which of them are canceled.
func (w *witness) compact() {
	w.imports.Wait()
	revision := w.publish(w.busy)
	await(catchUpLimit, func() bool {
		isBehind := func(follower *watcher) bool { return follower.next <= min(revision, follower.topic.latest()) }
		return !slices.ContainsFunc(slices.Concat(w.busy.watchers, w.bulk.watchers), isBehind)
	})

	anyMember(w, patience, func(ctx context.Context, member *clientv3.Client) (bool, error) {
		_, err := member.Compact(ctx, revision)
		if errors.Is(err, rpctypes.ErrCompacted) {
			err = nil
		}
		return true, err
	})
}

// afterImport registers a function that gets the first revision of the first import, once that is complete.
func (w *witness) afterImport(replay func(first int64)) {
	locked(func() { w.replays = append(w.replays, replay) })
}

// startImport writes this many large values in the background.
func (w *witness) startImport(values int) {
	value := strings.Repeat("v", importValueBytes)
	w.imports.Go(func() {
		var writers sync.WaitGroup
		for writer := range importWriters {
			writers.Go(func() {
				for number := writer; number < values; number += importWriters {
					w.bulk.record(w.put(importPatience, fmt.Sprint(w.bulk.prefix, number), value))
				}
			})
		}
		writers.Wait()

		var replays []func(int64)
		var first int64
		locked(func() {
			replays, w.replays = w.replays, nil
			first = slices.Min(w.bulk.revisions)
		})
		for _, replay := range replays {
			replay(first)
		}
	})
}

// conclude writes the final event of each topic and releases the locks, as soon as the cluster allows.
func (w *witness) conclude() {
	finalize := func(finished *topic) {
		revision := w.publish(finished)
		locked(func() { finished.final = revision })
	}
	go finalize(w.busy)
	go finalize(w.quiet)
	go finalize(w.large)
	go func() {
		w.imports.Wait()
		finalize(w.bulk)
	}()

	go anyMember(w, patience, func(ctx context.Context, member *clientv3.Client) (bool, error) {
		_, err := member.Revoke(ctx, w.lease)
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			err = nil
		}
		return true, err
	})
}
