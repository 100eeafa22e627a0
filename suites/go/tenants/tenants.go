// Command etcd-tenants sends the load of many tenants, for `cargo xtask bench`.
//
// The tenants are the users t0, t1 and so on, whose passwords are their names. The command prints
// "begin" when it is set up, and then "end COUNT SECONDS P50_MS P99_MS". It exits when its standard
// input is closed. The workloads are:
//
//	density  Each tenant watches one key, and writes it once per second.
//	calm     Tenant t0 sends 500 puts per second. Any failed put ends the command.
//	flooded  The same, while t1 writes and lists as fast as it can over 100 connections.
//	routed   Tenant t0 writes as fast as it can to three prefixes, by its routing table.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"suites/internal/must"
)

const (
	valueBytes       = 256
	putsPerSecond    = 500
	floodConnections = 100
	floodValueBytes  = 4096
	routedWriters    = 768
	// fillTimeout is how long the flood may take to fill its quota.
	fillTimeout = time.Minute
)

var (
	endpoints = flag.String("endpoints", "", "the members, separated by commas")
	tenants   = flag.Int("tenants", 1000, "the number of tenants of the density workload")
	seconds   = flag.Int("seconds", 10, "how long the load lasts")
)

// client is one connection with the token of a tenant.
type client struct {
	ctx        context.Context
	connection *grpc.ClientConn
}

// connect logs a tenant in. The number of the connection selects the member.
func connect(tenant, number int) client {
	members := strings.Split(*endpoints, ",")
	return connectTo(members[number%len(members)], tenant)
}

func connectTo(member string, tenant int) client {
	name := fmt.Sprint("t", tenant)
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	large := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
	connection := must.Get(grpc.NewClient(member, plain, large))
	login := &pb.AuthenticateRequest{Name: name, Password: name}
	token := must.Get(pb.NewAuthClient(connection).Authenticate(context.Background(), login)).Token
	return client{metadata.AppendToOutgoingContext(context.Background(), "token", token), connection}
}

func (c client) put(key []byte, bytes int) (*pb.PutResponse, error) {
	return pb.NewKVClient(c.connection).Put(c.ctx, &pb.PutRequest{Key: key, Value: make([]byte, bytes)})
}

// measure starts each request when it is due, and prints the latencies from that moment.
func measure(perSecond int, request func(number int)) {
	latencies := make([]time.Duration, perSecond**seconds)
	fmt.Println("begin")
	began := time.Now()
	var all sync.WaitGroup
	for number := range latencies {
		due := began.Add(time.Duration(number) * time.Second / time.Duration(perSecond))
		time.Sleep(time.Until(due))
		all.Go(func() {
			request(number)
			latencies[number] = time.Since(due)
		})
	}
	all.Wait()
	report(latencies, began)
}

func report(latencies []time.Duration, began time.Time) {
	slices.Sort(latencies)
	ms := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1e3 }
	fmt.Println("end", len(latencies), time.Since(began).Seconds(), ms(50), ms(99))
}

// density measures the time from each put until its tenant's watcher has the event.
func density() {
	writes := make([]func(), *tenants)
	for tenant := range writes {
		c, key := connect(tenant, tenant), fmt.Appendf(nil, "key-%d", tenant)
		stream := must.Get(pb.NewWatchClient(c.connection).Watch(c.ctx))
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
		must.Get(stream, stream.Send(&pb.WatchRequest{RequestUnion: create}))
		if response := must.Get(stream.Recv()); response.Canceled {
			log.Fatalf("no watcher was created: %v", response)
		}
		var turn sync.Mutex
		writes[tenant] = func() {
			turn.Lock()
			defer turn.Unlock()
			must.Get(c.put(key, valueBytes))
			if events := must.Get(stream.Recv()).Events; len(events) != 1 || !slices.Equal(events[0].Kv.Key, key) {
				log.Fatalf("tenant %d has received %v", tenant, events)
			}
		}
	}
	measure(*tenants, func(number int) { writes[number%*tenants]() })
}

func calm() {
	clients := []client{connect(0, 0), connect(0, 1), connect(0, 2)}
	measure(putsPerSecond, func(number int) {
		must.Get(clients[number%len(clients)].put(fmt.Append(nil, number), valueBytes))
	})
}

// flood starts the writes and lists of t1, and returns when its quota is full.
func flood() {
	var isFull atomic.Bool
	repeat := func(request func(count int) error) {
		for count := 0; ; count++ {
			err := request(count)
			if err != nil && status.Code(err) != codes.ResourceExhausted {
				log.Fatal(err)
			}
			if err != nil && strings.Contains(err.Error(), "space exceeded") {
				isFull.Store(true)
			}
		}
	}
	clients := make([]client, floodConnections)
	for number := range clients {
		clients[number] = connect(1, number)
	}
	for number, c := range clients {
		go repeat(func(count int) error {
			_, err := c.put(fmt.Appendf(nil, "%d/%d", number, count), floodValueBytes)
			return err
		})
		go repeat(func(int) error {
			all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
			_, err := pb.NewKVClient(c.connection).Range(c.ctx, all)
			return err
		})
	}
	for start := time.Now(); !isFull.Load(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > fillTimeout {
			log.Fatal("the flood has not filled its quota")
		}
	}
}

// flooded runs the flood in another process at a low priority. A real tenant decodes its responses
// on its own machine, and its garbage collector does not pause its neighbor.
func flooded() {
	other := exec.Command("nice", "-n", "19", os.Args[0], "--endpoints="+*endpoints, "flood")
	other.Stderr = os.Stderr
	input, output := must.Get(other.StdinPipe()), must.Get(other.StdoutPipe())
	must.Get(other, other.Start())
	must.Get(bufio.NewReader(output).ReadString('\n'))
	calm()
	must.Get(input, input.Close())
	must.Get(other, other.Wait())
}

type partition struct {
	Endpoints []string
	Prefixes  [][]byte
}

// readRoutes returns the partitions of t0. The first one stores the keys that have no prefix.
func readRoutes() []partition {
	member, _, _ := strings.Cut(*endpoints, ",")
	request := must.Get(http.NewRequest("POST", "http://"+member+"/v3/keyspace/routes", strings.NewReader("{}")))
	login, _ := metadata.FromOutgoingContext(connect(0, 0).ctx)
	request.Header.Set("Authorization", login.Get("token")[0])
	response := must.Get(http.DefaultClient.Do(request))
	var table struct {
		Routes struct{ Partitions []partition }
	}
	must.Get(table, json.NewDecoder(response.Body).Decode(&table))
	must.Get(response, response.Body.Close())
	return table.Routes.Partitions
}

// routed gives each prefix a third of the writers, which connect to the members of its partition.
func routed() {
	partitions, clients := readRoutes(), make([]client, 9)
	for number := range clients {
		prefix := fmt.Sprint(number%3, "/")
		stores := func(it partition) bool { return len(it.Prefixes) > 0 && string(it.Prefixes[0]) == prefix }
		owner := partitions[max(0, slices.IndexFunc(partitions, stores))]
		clients[number] = connectTo(strings.TrimPrefix(owner.Endpoints[number/3], "http://"), 0)
	}
	fmt.Println("begin")
	began, latencies := time.Now(), make([][]time.Duration, routedWriters)
	var all sync.WaitGroup
	for writer := range latencies {
		all.Go(func() {
			for sent := began; sent.Sub(began).Seconds() < float64(*seconds); sent = time.Now() {
				key := fmt.Appendf(nil, "%d/%d/%d", writer%3, writer, len(latencies[writer]))
				must.Get(clients[writer%len(clients)].put(key, valueBytes))
				latencies[writer] = append(latencies[writer], time.Since(sent))
			}
		})
	}
	all.Wait()
	report(slices.Concat(latencies...), began)
}

func main() {
	flag.Parse()
	switch flag.Arg(0) {
	case "density":
		density()
	case "calm":
		calm()
	case "flooded":
		flooded()
	case "flood":
		flood()
		fmt.Println("full")
	case "routed":
		routed()
	default:
		log.Fatal("name a workload: density, calm, flooded or routed")
	}
	must.Get(io.Copy(io.Discard, os.Stdin))
}
