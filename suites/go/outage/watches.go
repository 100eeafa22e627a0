// This file has the activities that watch keys.

package main

import (
	"context"
	"errors"
	"log"
	"slices"
	"strings"
	"sync"
	"time"
)

// reopenPause is how long a program waits before it replaces a watch that has ended.
const reopenPause = 500 * time.Millisecond

// A topic is a prefix whose acknowledged writes are known.
type topic struct {
	prefix    string
	revisions []int64
	// final is the revision that a watch must reach to have recovered, or 0 until that is known.
	final    int64
	watchers []*watcher
}

func (t *topic) record(revision int64) {
	locked(func() { t.revisions = append(t.revisions, revision) })
}

func (t *topic) latest() int64 {
	if len(t.revisions) == 0 {
		return 0
	}
	return slices.Max(t.revisions)
}

// An update is one response of a watch. Without revisions, it reports the creation or progress.
type update struct {
	isCreated bool
	header    int64
	revisions []int64
}

// compactedError ends a watch whose next revision no longer exists.
type compactedError struct{ oldest int64 }

func (compactedError) Error() string { return "the required revision has been compacted" }

// A watcher follows a topic. If its watch ends, it opens another one where the first has stopped.
type watcher struct {
	*instance
	described activityPlan
	topic     *topic
	// next is the first revision that has yet to be delivered, or 0 before the watch is created.
	next int64
	// createdAt is the topic's latest revision when a watch without a start revision was created.
	createdAt int64
	seen      map[int64]bool
	// isOpen is set from the creation of a watch until its end.
	isOpen   bool
	hasEnded bool
}

func startWatch(i *instance, described activityPlan) activity {
	if described.IsBusy {
		return openWatch(i, described, i.busy, 0)
	}
	if described.ValueBytes > 0 {
		return openWatch(i, described, i.large, 0)
	}
	return openWatch(i, described, i.quiet, 0)
}

// A vanisher watches the imports until its host disappears. It only costs the members memory.
type vanisher struct{}

func startVanishing(i *instance, _ activityPlan) activity {
	isCreated := false
	go func() {
		err := i.watch(context.Background(), i.bulk.prefix, 0, false, func(update) {
			locked(func() { isCreated = true })
		})
		locked(func() { i.note(err) })
	}()

	if !await(setupLimit, func() bool { return isCreated }) {
		log.Fatalf("%s has failed to start", i.client.name)
	}
	return vanisher{}
}

func (vanisher) progress() progress {
	return recovered
}

func (vanisher) count(*figures) {}

// openWatch starts a watcher. Without a start revision, it waits until the watch is created.
func openWatch(i *instance, described activityPlan, followed *topic, revision int64) *watcher {
	w := &watcher{instance: i, described: described, topic: followed, next: revision, seen: map[int64]bool{}}
	locked(func() { followed.watchers = append(followed.watchers, w) })

	created := make(chan struct{})
	go w.follow(sync.OnceFunc(func() { close(created) }))
	if revision != 0 {
		return w
	}

	select {
	case <-created:
		locked(func() { w.createdAt = followed.latest() })
	case <-time.After(setupLimit):
		log.Fatalf("%s cannot create its watch", i.client.name)
	}
	return w
}

func (w *watcher) follow(created func()) {
	for {
		err := w.watch(context.Background(), w.topic.prefix, w.next, w.described.RequiresLeader, func(received update) {
			locked(func() { w.receive(received) })
			created()
		})

		locked(func() { w.end(err) })
		if w.described.GivesUp {
			return
		}
		time.Sleep(reopenPause)
	}
}

func (w *watcher) receive(received update) {
	w.isOpen = true
	for _, revision := range received.revisions {
		w.seen[revision] = true
		w.next = max(w.next, revision+1)
	}

	isProgress := !received.isCreated && len(received.revisions) == 0
	if isProgress || w.next == 0 {
		w.next = max(w.next, received.header+1)
	}
}

func (w *watcher) end(err error) {
	w.note(err)

	var compacted compactedError
	isCompacted := errors.As(err, &compacted)
	if isCompacted {
		w.next = compacted.oldest
	}

	// A watch that requires a leader has asked to end when its member has none.
	hasNoLeader := strings.Contains(err.Error(), "no leader") || strings.Contains(err.Error(), "is cut off")
	wasRequested := w.described.RequiresLeader && hasNoLeader
	w.hasEnded = w.hasEnded || isCompacted || w.isOpen && !wasRequested
	w.isOpen = false
}

func (w *watcher) progress() progress {
	switch {
	case w.topic.final != 0 && w.next > w.topic.final:
		return recovered
	case w.hasEnded && w.described.GivesUp:
		return abandoned
	default:
		return recovering
	}
}

func (w *watcher) count(counted *figures) {
	locked(func() {
		if w.hasEnded {
			counted.EndedWatches++
		}
		for _, revision := range w.topic.revisions {
			isDue := revision > w.createdAt && (w.topic.final == 0 || revision <= w.topic.final)
			if isDue && !w.seen[revision] {
				counted.MissedEvents++
			}
		}
	})
}

// A replayer watches the imports. After the first import, it reads that again with a second watch,
// which starts in the past. A proxy merges the two watches once the second one has caught up.
type replayer struct {
	watchers []*watcher
}

func startReplay(i *instance, described activityPlan) activity {
	r := &replayer{[]*watcher{openWatch(i, described, i.bulk, 0)}}
	i.witness.afterImport(func(first int64) {
		late := openWatch(i, described, i.bulk, first)
		locked(func() { r.watchers = append(r.watchers, late) })
	})
	return r
}

func (r *replayer) progress() progress {
	for _, w := range r.watchers {
		if w.progress() == recovering {
			return recovering
		}
	}
	return recovered
}

func (r *replayer) count(counted *figures) {
	var watchers []*watcher
	locked(func() { watchers = r.watchers })
	for _, w := range watchers {
		w.count(counted)
	}
}
