// Command etcd-steady uses all endpoints through one etcd client, as kube-apiserver does.
//
// It sends puts and linearizable reads at a fixed rate, and watches the puts. Latency counts from
// when a request was due. It prints "begin", runs until its standard input is closed, and then
// prints "end FAILED P99_MS". A request or an event fails if it takes longer than the timeout.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"
)

const (
	// interval separates two puts, and also two reads.
	interval = 2 * time.Millisecond
	timeout  = 5 * time.Second
	prefix   = "steady/"
	// connectTime lets the client connect to every endpoint, so that the watches are spread.
	connectTime = 500 * time.Millisecond
)

var (
	start     = time.Now()
	mutex     sync.Mutex
	latencies []time.Duration
	failed    int64
)

func record(due time.Duration, err error) {
	latency := time.Since(start) - due
	mutex.Lock()
	defer mutex.Unlock()
	latencies = append(latencies, latency)
	if err != nil || latency > timeout {
		failed++
	}
}

// watch opens a separate stream, and records the events. Each value is the time its put was due.
func watch(client *clientv3.Client, name string, events *atomic.Int64) {
	ctx := metadata.AppendToOutgoingContext(context.Background(), "stream", name)
	responses := client.Watch(ctx, prefix, clientv3.WithPrefix())
	go func() {
		for response := range responses {
			for _, event := range response.Events {
				due, err := strconv.ParseInt(string(event.Kv.Value), 10, 64)
				record(time.Duration(due), err)
				events.Add(1)
			}
		}
	}()
}

func main() {
	list := flag.String("endpoints", "", "the members, separated by commas")
	flag.Parse()
	endpoints := strings.Split(*list, ",")
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := client.Get(context.Background(), prefix); err != nil {
		log.Fatal(err)
	}
	time.Sleep(connectTime)
	var puts, events atomic.Int64
	for _, endpoint := range endpoints {
		watch(client, endpoint, &events)
	}
	var stopped atomic.Bool
	go func() {
		// A read error also means that the caller has closed the pipe.
		_, _ = io.Copy(io.Discard, os.Stdin)
		stopped.Store(true)
	}()
	fmt.Println("begin")
	var requests sync.WaitGroup
	for number, due := 0, time.Since(start); !stopped.Load(); number, due = number+1, due+interval/2 {
		time.Sleep(due - time.Since(start))
		requests.Go(func() {
			ctx, cancel := context.WithDeadline(context.Background(), start.Add(due+timeout))
			defer cancel()
			key, err := fmt.Sprint(prefix, number/2%1000), error(nil)
			if number%2 == 1 {
				_, err = client.Get(ctx, key)
			} else if _, err = client.Put(ctx, key, fmt.Sprintf("%0256d", int64(due))); err == nil {
				puts.Add(1)
			}
			record(due, err)
		})
	}
	requests.Wait()
	missing := func() int64 { return max(0, puts.Load()*int64(len(endpoints))-events.Load()) }
	for end := time.Now().Add(timeout); missing() > 0 && time.Now().Before(end); {
		time.Sleep(interval)
	}
	mutex.Lock()
	slices.Sort(latencies)
	fmt.Println("end", failed+missing(), latencies[len(latencies)*99/100].Seconds()*1e3)
}
