// Command etcd-outage counts what an etcd client with default settings loses during an outage.
//
// It sends puts and linearizable reads at a fixed rate, watches the puts, and keeps leases alive. It
// prints "begin", and runs until its standard input is closed. Each line of input reports a fault.
// It then prints "end FAILED LATE LEASES EVENTS": the failed requests, those of them that started
// long after the last fault, the lost leases, and the events that never arrived.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"suites/internal/certs"
	"suites/internal/must"
)

const (
	timeout = 5 * time.Second
	// A request is late if it starts this long after the last fault.
	grace    = 3 * time.Second
	leaseTTL = 10
	// streamsMin is the smallest number of watch streams, and of keep-alive streams.
	streamsMin = 3
	prefix     = "outage/"
	// connectTime lets the client connect to every endpoint, so that the streams are spread.
	connectTime = 500 * time.Millisecond
)

var (
	endpoints    = flag.String("endpoints", "", "the members, separated by commas")
	certificates = flag.String("certificates", "", "directory with ca.crt, client.crt and client.key")
	serverName   = flag.String("server-name", "", "the name to expect in the members' certificates")
	pings        = flag.Duration("pings", 0, "the interval of keepalive pings, which are off by default")
	clientCount  = flag.Int("clients", 1, "the number of clients, each with its own connections")
	rate         = flag.Int("rate", 400, "the requests per second of all clients")

	mutex     sync.Mutex
	lastFault time.Time
	// failures has the start of each failed request.
	failures []time.Time
	// written has the revisions of the acknowledged puts, and seen those that each watch delivered.
	written    []int64
	seen       []map[int64]bool
	lostLeases atomic.Int64
)

func locked(change func()) {
	mutex.Lock()
	defer mutex.Unlock()
	change()
}

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()}
	if *pings > 0 {
		config.DialKeepAliveTime = *pings
		config.DialKeepAliveTimeout = grace
	}
	if *certificates != "" {
		config.TLS = certs.Client(*certificates)
	}
	if *serverName != "" {
		config.DialOptions = append(config.DialOptions, grpc.WithAuthority(*serverName))
	}
	return must.Get(clientv3.New(config))
}

// watch records the events of a separate stream.
func watch(client *clientv3.Client, stream int) {
	revisions := map[int64]bool{}
	seen = append(seen, revisions)
	ctx := metadata.AppendToOutgoingContext(context.Background(), "stream", fmt.Sprint(stream))
	responses := client.Watch(ctx, prefix, clientv3.WithPrefix())
	go func() {
		for response := range responses {
			for _, event := range response.Events {
				locked(func() { revisions[event.Kv.ModRevision] = true })
			}
		}
	}()
}

// keepAlive renews a lease on a separate stream. The client closes the channel if it loses the lease.
func keepAlive(client *clientv3.Client, lease clientv3.LeaseID) {
	responses := must.Get(clientv3.NewLease(client).KeepAlive(context.Background(), lease))
	<-responses
	go func() {
		for range responses {
		}
		lostLeases.Add(1)
	}()
}

func request(client *clientv3.Client, number int) {
	started := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	key := fmt.Sprint(prefix, number/2%1000)
	var err error
	if number%2 == 1 {
		_, err = client.Get(ctx, key)
	} else {
		var put *clientv3.PutResponse
		if put, err = client.Put(ctx, key, fmt.Sprintf("%0256d", number)); err == nil {
			locked(func() { written = append(written, put.Header.Revision) })
		}
	}
	if err != nil {
		locked(func() {
			if len(failures) == 0 {
				log.Printf("the first failed request: %v", err)
			}
			failures = append(failures, started)
		})
	}
}

func missingEvents() (missing int) {
	locked(func() {
		for _, revision := range written {
			for _, revisions := range seen {
				if !revisions[revision] {
					missing++
				}
			}
		}
	})
	return missing
}

func main() {
	flag.Parse()
	interval := time.Second / time.Duration(*rate)
	clients := make([]*clientv3.Client, *clientCount)
	for number := range clients {
		clients[number] = connect()
	}
	client := func(number int) *clientv3.Client { return clients[number%len(clients)] }
	leases := make([]clientv3.LeaseID, max(streamsMin, len(clients)))
	starting, started := context.WithTimeout(context.Background(), time.Minute)
	for stream := range leases {
		leases[stream] = must.Get(client(stream).Grant(starting, leaseTTL)).ID
	}
	started()
	time.Sleep(connectTime)
	for stream := range leases {
		watch(client(stream), stream)
	}
	for stream, lease := range leases {
		keepAlive(client(stream), lease)
	}
	var stopped atomic.Bool
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			locked(func() { lastFault = time.Now() })
		}
		stopped.Store(true)
	}()
	fmt.Println("begin")
	var requests sync.WaitGroup
	for number, due := 0, time.Now(); !stopped.Load(); number, due = number+1, due.Add(interval) {
		time.Sleep(time.Until(due))
		requests.Go(func() { request(client(number/2), number) })
	}
	requests.Wait()
	for end := time.Now().Add(3 * timeout); missingEvents() > 0 && time.Now().Before(end); {
		time.Sleep(connectTime)
	}
	late := 0
	for _, started := range failures {
		if started.Sub(lastFault) > grace {
			late++
		}
	}
	fmt.Println("end", len(failures), late, lostLeases.Load(), missingEvents())
}
