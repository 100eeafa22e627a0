// Command etcd-outage runs clients through an outage, and counts what each of them loses.
//
// The clients come from the file that --plan names. Without it, the other flags describe a steady
// load. The program prints "begin" when all clients run. It then executes one command for each line
// of its input, and prints "done" after each. The end of the input means that the outage is over.
//
// When the clients have recovered, it prints "end FAILED LATE LEASES EVENTS": the failed requests,
// those of them that started long after the last fault, the lost leases, and the events that never
// arrived. The last line has the figures of each client, as JSON.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"suites/internal/must"
)

const (
	// recoveryLimit is how long the clients get to recover.
	recoveryLimit = 15 * time.Second
	// aftermathMin is how long the clients of a plan continue in any case, so that late harm shows.
	aftermathMin = 3 * time.Second
	pollInterval = 50 * time.Millisecond
	// setupLimit bounds each call that is made while the cluster is healthy.
	setupLimit = time.Minute
)

// mutex guards the state of the outage, of the topics and of all activities.
var mutex sync.Mutex

func locked(change func()) {
	mutex.Lock()
	defer mutex.Unlock()
	change()
}

// await polls a condition under the mutex, and returns whether it came true in time.
func await(limit time.Duration, condition func() bool) (isMet bool) {
	for end := time.Now().Add(limit); ; time.Sleep(pollInterval) {
		locked(func() { isMet = condition() })
		if isMet || time.Now().After(end) {
			return isMet
		}
	}
}

// An outage is one run of this program.
type outage struct {
	plan    plan
	witness *witness
	clients []*client
	// busy is written all the time, quiet only after the outage, bulk by imports, and large by
	// the clients with large values.
	busy, quiet, bulk, large *topic

	lastFault time.Time
	// healed is zero until the outage is over.
	healed time.Time
	// started is closed when all watches and leases exist.
	started chan struct{}
	// stopped is closed when no further request may start.
	stopped  chan struct{}
	requests sync.WaitGroup
}

// isAfterHeal returns whether the outage was over at that moment.
func (o *outage) isAfterHeal(moment time.Time) bool {
	return !o.healed.IsZero() && moment.After(o.healed)
}

// sleep waits, and returns false if the requests are stopped first.
func (o *outage) sleep(duration time.Duration) bool {
	select {
	case <-o.stopped:
		return false
	case <-time.After(duration):
		return true
	}
}

func (o *outage) start() {
	if o.plan.HasAftermath {
		o.witness.prepare()
	}

	// A load balancer spreads the copies of a client evenly only if they connect one after another.
	for _, described := range o.plan.Clients {
		o.clients = append(o.clients, connect(o, described))
	}

	log.Print("the clients are connected")

	// Renewals start last, so that a fault finds them in the same phase on both stores.
	for _, withRenewals := range []bool{false, true} {
		var starting sync.WaitGroup
		for _, client := range o.clients {
			for _, instance := range client.copies {
				if instance.hasRenewals() == withRenewals {
					starting.Go(instance.start)
				}
			}
		}
		starting.Wait()
	}
	close(o.started)
	log.Print("the clients have started")

	for _, client := range o.clients {
		client.release()
	}
	if o.plan.HasAftermath {
		go o.witness.keepBusy()
	}
}

func (o *outage) execute(command string) {
	switch name, argument, _ := strings.Cut(command, " "); name {
	case "fault":
		locked(func() {
			if o.lastFault.IsZero() {
				for _, client := range o.clients {
					client.earlyConnections = client.connections()
				}
			}
			o.lastFault = time.Now()
		})
	case "compact":
		o.witness.compact()
	case "import":
		o.witness.startImport(must.Get(strconv.Atoi(argument)))
	case "await-import":
		o.witness.imports.Wait()
	default:
		log.Fatalf("unknown command %q", command)
	}
}

func (o *outage) stopRequests() {
	close(o.stopped)
	o.requests.Wait()
}

// finish lets the clients recover, and then stops them.
func (o *outage) finish() {
	if !o.plan.HasAftermath {
		o.stopRequests()
		locked(func() { o.busy.final = o.busy.latest() })
	}
	locked(func() { o.healed = time.Now() })
	if o.plan.HasAftermath {
		o.witness.conclude()
	}

	await(recoveryLimit, func() bool {
		elapsed := time.Since(o.healed)
		isSettled := !o.plan.HasAftermath || elapsed > aftermathMin
		for _, client := range o.clients {
			isSettled = client.observe(elapsed) && isSettled
		}
		return isSettled
	})

	if o.plan.HasAftermath {
		o.stopRequests()
	}
}

func (o *outage) report() {
	var total figures
	byName := map[string]*figures{}
	for _, client := range o.clients {
		counted := client.count()
		counted.OutageMs = int(o.healed.Sub(o.lastFault).Milliseconds())
		byName[client.name] = counted
		total.FailedRequests += counted.FailedRequests
		total.LateFailures += counted.LateFailures
		total.LostLeases += counted.LostLeases
		total.MissedEvents += counted.MissedEvents
	}

	fmt.Println("end", total.FailedRequests, total.LateFailures, total.LostLeases, total.MissedEvents)
	must.Do(json.NewEncoder(os.Stdout).Encode(byName))
}

func main() {
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds | log.LUTC)

	o := &outage{plan: readPlan(), started: make(chan struct{}), stopped: make(chan struct{})}
	o.busy = &topic{prefix: o.plan.Prefix + "busy/"}
	o.quiet = &topic{prefix: o.plan.Prefix + "quiet/"}
	o.bulk = &topic{prefix: o.plan.Prefix + "bulk/"}
	o.large = &topic{prefix: o.plan.Prefix + "large/"}
	o.witness = newWitness(o)
	o.start()
	fmt.Println("begin")

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		o.execute(lines.Text())
		fmt.Println("done")
	}

	o.finish()
	o.report()
}
