// This file joins a library with activities to a client, and adds up what the client has lost.

package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const errorsMax = 4

// A library is a way to call the API. Each value has its own connections.
type library interface {
	// put returns the new revision, and the previous value if withPrevious is set.
	put(ctx context.Context, key, value string, withPrevious bool) (int64, string, error)
	get(ctx context.Context, key string) (string, error)
	grant(ctx context.Context, ttl int64) (int64, error)
	// renew returns errLeaseExpired if the lease no longer exists.
	renew(ctx context.Context, lease int64) error
	// watch delivers the updates of a prefix until the watch ends. A revision of 0 means now.
	watch(ctx context.Context, prefix string, revision int64, requiresLeader bool, deliver func(update)) error
	// lock returns when the lock is acquired.
	lock(ctx context.Context, name string, lease int64) error
	// connections returns the number of connections that it has opened.
	connections() int
}

// libraries connects to the first endpoint, and returns when that connection works.
var libraries = map[string]func(*outage, access) library{
	"go":      func(o *outage, to access) library { return newGoClient(to, o.plan.HasAftermath) },
	"grpcio":  func(o *outage, to access) library { return newRawClient(newGrpcio(o.plan.Grpcio, to), to) },
	"gateway": func(_ *outage, to access) library { return newRawClient(newGateway(to), to) },
}

// An activity is something that a client does throughout the outage.
type activity interface {
	// progress reports how far the activity has come since the heal. The caller holds the mutex.
	progress() progress
	// count adds the activity's losses, after the requests have stopped.
	count(*figures)
}

type progress int

const (
	// recovering activities do not work again yet.
	recovering progress = iota
	// undecided activities have yet to show their result, but the delay is not the store's fault.
	undecided
	recovered
	// abandoned activities will never work again.
	abandoned
)

// activities starts an activity, and returns when it is established.
var activities = map[string]func(*instance, activityPlan) activity{
	"watch":      startWatch,
	"vanish":     startVanishing,
	"replay":     startReplay,
	"lease":      startLease,
	"hold-lock":  startHolder,
	"await-lock": startWaiter,
	"requests":   startRequests,
	"retries":    startRetries,
	"nothing":    startIdler,
}

// figures has the losses of all copies of a client. suites/src/outages/verdict.rs reads them.
type figures struct {
	EndedWatches      int `json:"ended watches"`
	MissedEvents      int `json:"missed events"`
	LostLeases        int `json:"lost leases"`
	LostLocks         int `json:"lost locks"`
	OverwrittenValues int `json:"overwritten values"`
	FailedRequests    int `json:"failed requests"`
	LateFailures      int `json:"late failures"`
	Reconnections     int `json:"reconnections"`
	RecoveryMs        int `json:"milliseconds to recover"`
	// OutageMs is the time from the last fault to the heal.
	OutageMs int `json:"milliseconds of outage"`
	// CloseCalls counts the leases that survived with less than closeCall to spare.
	CloseCalls int `json:"close calls"`
	// UnconfirmedLeases counts the other leases that survived a whole TTL without a confirmed renewal.
	UnconfirmedLeases int `json:"unconfirmed leases"`
	// Errors has the first distinct errors.
	Errors []string `json:"errors"`
}

type client struct {
	name   string
	copies []*instance
	// earlyConnections were opened before the first fault.
	earlyConnections int
	recovery         time.Duration
	errors           []string
}

// An instance is one copy of a client.
type instance struct {
	*outage
	library
	client *client
	number int
	plans  []activityPlan
	active []activity
}

var keyCount atomic.Int64

func connect(o *outage, described clientPlan) *client {
	connected := &client{name: described.Name}
	for number := range described.Copies {
		to := described.Access
		first := number % len(to.Endpoints)
		to.Endpoints = slices.Concat(to.Endpoints[first:], to.Endpoints[:first])

		opened := libraries[described.Library](o, to)
		connected.copies = append(connected.copies, &instance{o, opened, connected, number, described.Activities, nil})
	}
	return connected
}

// start establishes the activities one after another, so that round robin spreads their streams.
func (i *instance) start() {
	for _, described := range i.plans {
		i.active = append(i.active, activities[described.Kind](i, described))
	}
}

func (i *instance) hasRenewals() bool {
	return slices.ContainsFunc(i.plans, func(described activityPlan) bool { return described.TTL > 0 })
}

// newKey returns a key that no other activity uses.
func (i *instance) newKey() string {
	return fmt.Sprint(i.plan.Prefix, "own/", keyCount.Add(1))
}

// note records an error, and logs it unless it is a repetition. The caller holds the mutex.
func (i *instance) note(err error) {
	known := &i.client.errors
	if len(*known) < errorsMax && !slices.Contains(*known, err.Error()) {
		*known = append(*known, err.Error())
		log.Printf("%s, copy %d: %v", i.client.name, i.number, err)
	}
}

// setUp repeats a call until it succeeds. The outage has not started, so a failure is fatal.
func (i *instance) setUp(call func(context.Context) error) {
	for end := time.Now().Add(setupLimit); ; time.Sleep(retryPause) {
		err := within(setupLimit/6, call)
		if err == nil {
			return
		}
		log.Printf("%s has failed to start: %v", i.client.name, err)
		if time.Now().After(end) {
			log.Fatal("the clients cannot start")
		}
	}
}

func within(timeout time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return call(ctx)
}

// release lets each copy use all its endpoints.
func (c *client) release() {
	for _, instance := range c.copies {
		if pinned, ok := instance.library.(*goClient); ok {
			pinned.release()
		}
	}
}

func (c *client) connections() (total int) {
	for _, instance := range c.copies {
		total += instance.connections()
	}
	return total
}

// observe updates the time to recover, and returns whether all results are known.
func (c *client) observe(elapsed time.Duration) bool {
	isSettled := true
	for _, instance := range c.copies {
		for _, running := range instance.active {
			switch running.progress() {
			case recovering:
				c.recovery = max(c.recovery, elapsed)
				isSettled = false
			case undecided:
				isSettled = false
			case abandoned:
				c.recovery = recoveryLimit
			case recovered:
			}
		}
	}
	return isSettled
}

func (c *client) count() *figures {
	counted := &figures{}
	var counting sync.WaitGroup
	for _, instance := range c.copies {
		for _, running := range instance.active {
			counting.Go(func() { running.count(counted) })
		}
	}
	counting.Wait()

	locked(func() {
		counted.Reconnections = c.connections() - c.earlyConnections
		counted.RecoveryMs = int(c.recovery.Milliseconds())
		counted.Errors = slices.Clone(c.errors)
	})
	return counted
}
