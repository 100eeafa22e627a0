// This file has the activities that keep leases alive, and that hold or await locks.

package main

import (
	"context"
	"errors"
	"log"
	"time"
)

const (
	renewalTimeout = 2 * time.Second
	// closeCall is the random part of an election. A lease with less time to spare survived by luck.
	closeCall = 2 * time.Second
	// waiterTTL outlasts every outage, so that only the wait itself can fail.
	waiterTTL = 300
)

var errLeaseExpired = errors.New("the lease has expired")

// A holder keeps a lease alive, and perhaps a lock with it.
type holder struct {
	*instance
	lease   int64
	ttl     time.Duration
	hasLock bool
	// renewedAt is when the latest renewal was acknowledged.
	renewedAt time.Time
	wasClose  bool
	isLost    bool
	// wasUnconfirmed is set if more than a TTL has passed between two acknowledged renewals.
	wasUnconfirmed bool
}

func (i *instance) newLease(ttl int64) (lease int64) {
	i.setUp(func(ctx context.Context) (err error) {
		lease, err = i.grant(ctx, ttl)
		return err
	})
	return lease
}

func startLease(i *instance, described activityPlan) activity {
	return hold(i, described, false)
}

func startHolder(i *instance, described activityPlan) activity {
	h := hold(i, described, true)
	name := i.newKey()
	i.setUp(func(ctx context.Context) error { return i.lock(ctx, name, h.lease) })
	return h
}

func hold(i *instance, described activityPlan, hasLock bool) *holder {
	h := &holder{instance: i, ttl: time.Duration(described.TTL) * time.Second, hasLock: hasLock}
	h.lease = i.newLease(described.TTL)

	go func() {
		var err error
		switch automatic, ok := i.library.(*goClient); {
		case described.IsSlow:
			err = h.renewEvery(h.ttl * 2 / 3)
		case ok:
			err = h.leaveTo(automatic)
		default:
			err = h.renewEvery(h.ttl / 3)
		}
		locked(func() {
			h.note(err)
			h.isLost = true
		})
	}()

	if !await(setupLimit, func() bool { return !h.renewedAt.IsZero() }) {
		log.Fatalf("%s cannot renew its lease", i.client.name)
	}
	if i.plan.HasAftermath {
		go h.noticeCloseCalls()
	}
	return h
}

// leaveTo lets the Go client renew the lease. That library gives up after a TTL without a response.
func (h *holder) leaveTo(automatic *goClient) error {
	automatic.keepAlive(h.lease, h.hasLock, func() {
		locked(func() {
			h.wasClose = h.wasClose || !h.renewedAt.IsZero() && h.isOverdue()
			h.renewedAt = time.Now()
		})
	})
	return errors.New("the library has given up the lease")
}

// renewEvery repeats each renewal until it succeeds, and returns when the lease has expired.
func (h *holder) renewEvery(interval time.Duration) error {
	for {
		err := within(renewalTimeout, func(ctx context.Context) error { return h.renew(ctx, h.lease) })
		switch {
		case err == nil:
			locked(func() {
				h.wasUnconfirmed = h.wasUnconfirmed || !h.renewedAt.IsZero() && time.Since(h.renewedAt) > h.ttl
				h.renewedAt = time.Now()
			})
			time.Sleep(interval)
		case errors.Is(err, errLeaseExpired):
			return err
		default:
			locked(func() { h.note(err) })
			time.Sleep(retryPause)
		}
	}
}

func (h *holder) isOverdue() bool {
	return time.Since(h.renewedAt) > h.ttl-closeCall
}

// noticeCloseCalls asks how long an overdue lease has left, because an election extends it.
func (h *holder) noticeCloseCalls() {
	for h.sleep(retryPause) {
		var isInDoubt bool
		locked(func() { isInDoubt = h.isOverdue() && !h.wasClose && !h.isLost })
		if !isInDoubt {
			continue
		}

		if left, err := h.witness.timeToLive(h.lease); err == nil && left < closeCall {
			locked(func() { h.wasClose = true })
		}
	}
}

func (h *holder) progress() progress {
	if h.isLost || h.isAfterHeal(h.renewedAt) || !h.plan.HasAftermath {
		return recovered
	}
	return undecided
}

func (h *holder) count(counted *figures) {
	locked(func() {
		// A lease that could not be renewed since the heal has had more than its TTL.
		isLost := h.isLost || h.progress() == undecided
		switch {
		case isLost && h.hasLock:
			counted.LostLocks++
		case isLost:
			counted.LostLeases++
		case h.wasClose:
			counted.CloseCalls++
		case h.wasUnconfirmed:
			counted.UnconfirmedLeases++
		}
	})
}

// A waiter waits for a lock that the witness holds until the outage is over.
type waiter struct {
	state progress
}

func startWaiter(i *instance, _ activityPlan) activity {
	name := i.newKey()
	lease := i.newLease(waiterTTL)
	i.witness.occupy(name)

	w := &waiter{recovering}
	go func() {
		err := i.lock(context.Background(), name, lease)
		locked(func() {
			if err == nil && i.healed.IsZero() {
				err = errors.New("the lock was acquired while another client held it")
			}
			w.state = recovered
			if err != nil {
				i.note(err)
				w.state = abandoned
			}
		})
	}()

	i.witness.awaitContender(name)
	return w
}

func (w *waiter) progress() progress {
	return w.state
}

func (w *waiter) count(counted *figures) {
	locked(func() {
		if w.state != recovered {
			counted.LostLocks++
		}
	})
}
