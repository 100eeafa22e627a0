// Command etcd-failover measures how long writes stall when a leader stops.
//
// It sends one put at a time to one member, gives up on a put after 250 ms, and retries it. It
// prints "begin" after a warm-up. `cargo xtask bench` then stops the leader and closes standard
// input. When writes succeed again, the command verifies that every acknowledged key exists, and
// prints the longest gap between two acknowledgments as "end MILLISECONDS".
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	putTimeout = 250 * time.Millisecond
	// retryPause keeps a writer whose puts fail immediately from using a whole core.
	retryPause = time.Millisecond
	warmUp     = 500 * time.Millisecond
	// putsAfter is the number of puts that must succeed after the leader has exited.
	putsAfter = 20
	// outageMax is how long the writer waits for a response before it reports a failure.
	outageMax = 30 * time.Second
)

// writer puts a new key under its prefix each time.
type writer struct {
	kv           pb.KVClient
	prefix       string
	acknowledged int64
}

// put retries the next key until it is acknowledged.
func (w *writer) put() {
	key := fmt.Appendf(nil, "%s/%09d", w.prefix, w.acknowledged)
	request := &pb.PutRequest{Key: key, Value: make([]byte, 256)}
	for start := time.Now(); ; time.Sleep(retryPause) {
		ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
		_, err := w.kv.Put(ctx, request)
		cancel()
		if err == nil {
			w.acknowledged++
			return
		}
		if time.Since(start) > outageMax {
			log.Fatalf("no put succeeded for %v: %v", outageMax, err)
		}
	}
}

// verify exits unless every acknowledged key exists.
func (w *writer) verify() {
	ctx, cancel := context.WithTimeout(context.Background(), outageMax)
	defer cancel()
	all := &pb.RangeRequest{Key: []byte(w.prefix + "/"), RangeEnd: []byte(w.prefix + "0"), CountOnly: true}
	response, err := w.kv.Range(ctx, all)
	if err != nil {
		log.Fatal(err)
	}
	if response.Count != w.acknowledged {
		log.Fatalf("%d puts were acknowledged, but %d keys exist", w.acknowledged, response.Count)
	}
}

func main() {
	endpoint := flag.String("endpoint", "", "the member that receives the puts")
	prefix := flag.String("prefix", "failover", "an unused key prefix")
	flag.Parse()
	connection, err := grpc.NewClient(*endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	w := writer{kv: pb.NewKVClient(connection), prefix: *prefix}
	for start := time.Now(); time.Since(start) < warmUp; {
		w.put()
	}
	var leaderExited atomic.Bool
	go func() {
		// A read error also means that the caller has closed the pipe.
		_, _ = io.Copy(io.Discard, os.Stdin)
		leaderExited.Store(true)
	}()
	last, longest := time.Now(), time.Duration(0)
	fmt.Println("begin")
	for left := putsAfter; left > 0; {
		if leaderExited.Load() {
			left--
		}
		w.put()
		now := time.Now()
		last, longest = now, max(longest, now.Sub(last))
	}
	w.verify()
	fmt.Println("end", longest.Seconds()*1e3)
}
