// This file describes the clients. suites/src/outages/clients.rs writes such descriptions.

package main

import (
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"time"

	"suites/internal/must"
)

const (
	steadyTimeoutMs = 5000
	// streamsMin is the steady load's smallest number of watch streams, and of keep-alive streams.
	streamsMin = 3
)

var (
	planFile      = flag.String("plan", "", "a file that describes the clients, in place of the steady load")
	endpoints     = flag.String("endpoints", "", "the members, separated by commas")
	certificates  = flag.String("certificates", "", "directory with ca.crt, client.crt and client.key")
	serverName    = flag.String("server-name", "", "the name to expect in the members' certificates")
	pings         = flag.Duration("pings", 0, "the interval of keepalive pings, which are off by default")
	clientCount   = flag.Int("clients", 1, "the number of clients, each with its own connections")
	rate          = flag.Int("rate", 400, "the requests per second of all clients")
	leaseTTL      = flag.Int64("lease-ttl", 10, "the TTL of the steady load's leases, in seconds")
	grace         = flag.Duration("grace", 3*time.Second, "a request is late if it starts this long after the last fault")
	leaderWatches = flag.Bool("leader-watches", false, "add a client whose watches require a leader")
)

type plan struct {
	// Prefix starts every key.
	Prefix string
	// Members leads to each member directly. The first one is the least affected by the outage.
	Members access
	Clients []clientPlan
	// Grpcio is the command that starts suites/outages/grpcio_calls.py.
	Grpcio []string
	// HasAftermath makes the clients continue after the outage, so that their recovery is timed.
	HasAftermath bool `json:"-"`
}

// access says where a client connects, and how it identifies itself.
type access struct {
	Endpoints []string
	// Certificates is a directory with ca.crt, client.crt and client.key, or empty.
	Certificates string
	// Password belongs to the user root, or is empty.
	Password string
	// Source is the address from which a Go client connects, or empty.
	Source string
}

type clientPlan struct {
	Name string
	// Library is a key of libraries.
	Library string
	Access  access
	// Copies is the number of instances. With several endpoints, each starts on another one.
	Copies int
	// Activities share the connections of one instance.
	Activities []activityPlan
}

type activityPlan struct {
	// Kind is a key of activities.
	Kind string
	// IsBusy selects the busy keys for a watch or for puts.
	IsBusy         bool
	RequiresLeader bool
	// ValueBytes selects the large keys for a watch or for puts, and is the size of their values.
	ValueBytes int
	// GivesUp leaves a watch closed when it has ended.
	GivesUp bool
	// TTL is a lease's time to live, in seconds.
	TTL        int64
	IsSlow     bool
	TimeoutMs  int
	IntervalUs int
}

func (a activityPlan) timeout() time.Duration {
	return time.Duration(a.TimeoutMs) * time.Millisecond
}

func (a activityPlan) interval() time.Duration {
	return time.Duration(a.IntervalUs) * time.Microsecond
}

func readPlan() plan {
	if *planFile == "" {
		return steadyPlan()
	}

	read := plan{HasAftermath: true}
	decoder := json.NewDecoder(must.Get(os.Open(*planFile)))
	decoder.DisallowUnknownFields()
	must.Do(decoder.Decode(&read))
	return read
}

// steadyPlan has Go clients that send puts and reads, watch the puts, and keep leases alive.
func steadyPlan() plan {
	members := access{Endpoints: strings.Split(*endpoints, ","), Certificates: *certificates}
	repeat := func(activity activityPlan, count int) []activityPlan {
		return slices.Repeat([]activityPlan{activity}, count)
	}

	streams := (streamsMin + *clientCount - 1) / *clientCount
	load := slices.Concat(
		repeat(activityPlan{Kind: "watch", IsBusy: true, GivesUp: true}, streams),
		repeat(activityPlan{Kind: "lease", TTL: *leaseTTL}, streams),
		repeat(activityPlan{Kind: "requests", IsBusy: true, TimeoutMs: steadyTimeoutMs, IntervalUs: 1e6 * *clientCount / *rate}, 1))
	clients := []clientPlan{{"steady", "go", members, *clientCount, load}}

	if *leaderWatches {
		watches := repeat(activityPlan{Kind: "watch", IsBusy: true, RequiresLeader: true}, streamsMin)
		clients = append(clients, clientPlan{"leader watches", "go", members, 1, watches})
	}
	return plan{Prefix: "outage/", Members: members, Clients: clients}
}
