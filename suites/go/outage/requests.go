// This file has the activities that send single requests.

package main

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

const (
	// retryPause is how long a program waits before it repeats a call that has failed.
	retryPause = 250 * time.Millisecond
	busyKeys   = 1000
)

// A sender records the results of requests.
type sender struct {
	*instance
	timeout time.Duration
	// failures has the start of each failed request.
	failures []time.Time
	// lastSuccess is the start of the latest request that has succeeded.
	lastSuccess time.Time
	lastFailure time.Time
}

// attempt makes one call, and returns whether it has succeeded.
func (s *sender) attempt(call func(context.Context) error) bool {
	started := time.Now()
	err := within(s.timeout, call)

	locked(func() {
		latest := &s.lastSuccess
		if err != nil {
			s.note(err)
			s.failures = append(s.failures, started)
			latest = &s.lastFailure
		}
		if started.After(*latest) {
			*latest = started
		}
	})
	return err == nil
}

func (s *sender) progress() progress {
	if !s.plan.HasAftermath || s.isAfterHeal(s.lastSuccess) && s.lastSuccess.After(s.lastFailure) {
		return recovered
	}
	return recovering
}

func (s *sender) count(counted *figures) {
	locked(func() {
		for _, started := range s.failures {
			counted.FailedRequests++
			if started.Sub(s.lastFault) > *grace {
				counted.LateFailures++
			}
		}
	})
}

// startRequests sends puts and linearizable reads in turn, and does not wait for their responses.
func startRequests(i *instance, described activityPlan) activity {
	s := &sender{instance: i, timeout: described.timeout()}
	own := i.newKey()
	if described.ValueBytes > 0 {
		own = i.large.prefix + own
	}
	request := func(ctx context.Context, number int) error {
		key := own
		if described.IsBusy {
			key = fmt.Sprint(i.busy.prefix, number/2%busyKeys)
		}
		if number%2 == 1 {
			_, err := i.get(ctx, key)
			return err
		}

		revision, _, err := i.put(ctx, key, fmt.Sprintf("%0*d", max(256, described.ValueBytes), number), false)
		if err == nil && described.IsBusy {
			i.busy.record(revision)
		}
		if err == nil && described.ValueBytes > 0 {
			i.large.record(revision)
		}
		return err
	}

	i.requests.Go(func() {
		// An earlier put could commit before a watch exists, and still count as an event that it
		// has missed. Large ones can also hang a proxy's connection before the client is set up.
		<-i.started

		// The copies take turns, so that their requests do not arrive in bursts.
		due := time.Now().Add(described.interval() * time.Duration(i.number) / time.Duration(len(i.client.copies)))
		for number := 0; i.sleep(time.Until(due)); number++ {
			i.requests.Go(func() {
				s.attempt(func(ctx context.Context) error { return request(ctx, number) })
			})
			due = due.Add(described.interval())
		}
	})
	return s
}

// A retrier writes rising numbers to one key, and repeats each put until it is acknowledged. The key
// can then fall only if a put takes effect after the client has given it up.
type retrier struct {
	sender
	key           string
	acknowledged  int
	isOverwritten bool
}

func startRetries(i *instance, described activityPlan) activity {
	r := &retrier{sender: sender{instance: i, timeout: described.timeout()}, key: i.newKey()}
	i.requests.Go(func() {
		for i.sleep(described.interval()) {
			// A store that rejects a put immediately must not be charged with more failures for that.
			if deadline := time.Now().Add(r.timeout); !r.attempt(r.putNext) {
				time.Sleep(time.Until(deadline))
			}
		}
	})
	return r
}

func (r *retrier) putNext(ctx context.Context) error {
	_, previous, err := r.put(ctx, r.key, strconv.Itoa(r.acknowledged+1), true)
	if err != nil {
		return err
	}

	locked(func() {
		if found, _ := strconv.Atoi(previous); found < r.acknowledged {
			r.note(fmt.Errorf("the value went back from %d to %d", r.acknowledged, found))
			r.isOverwritten = true
		}
	})
	r.acknowledged++
	return nil
}

func (r *retrier) count(counted *figures) {
	r.sender.count(counted)
	locked(func() {
		if r.isOverwritten {
			counted.OverwrittenValues++
		}
	})
}

// An idler does nothing with its connections, until it reads one key after the outage.
type idler struct {
	sender
}

func startIdler(i *instance, described activityPlan) activity {
	return &idler{sender{instance: i, timeout: described.timeout()}}
}

func (*idler) progress() progress {
	return recovered
}

func (d *idler) count(counted *figures) {
	d.attempt(func(ctx context.Context) error {
		_, err := d.get(ctx, d.newKey())
		return err
	})
	d.sender.count(counted)
}
