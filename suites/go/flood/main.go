// Command etcd-flood has the clients of the flood benchmarks in docs/internals/benchmarking.md.
//
// Its argument is "setup", "root", "quiet", "shared-connection" or the name of a flood. Each result
// is a line of the form "end N N ...", which the function that prints it describes.
package main

import (
	"flag"
	"io"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"suites/internal/must"
)

// timeout is the deadline of every request, unless its flood specifies another one.
const timeout = 5 * time.Second

var (
	endpoints   = flag.String("endpoints", "", "the members on loopback, separated by commas")
	duration    = flag.Duration("for", 0, "how long to measure; without it, a flood ends with standard input")
	connections = flag.Int("connections", 6, "the connections of a flood, spread over the members")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *endpoints == "" {
		log.Fatal("set --endpoints to the members of a test cluster")
	}
	switch name := flag.Arg(0); name {
	case "setup":
		setUp()
	case "root":
		timeRootLogin()
	case "quiet":
		runQuiet()
	case "shared-connection":
		runShared()
	default:
		kind, exists := floods[name]
		if !exists {
			names := slices.Sorted(maps.Keys(floods))
			log.Fatalf("unknown command %q: use setup, root, quiet, shared-connection or one of %v", name, names)
		}
		runFlood(kind)
	}
}

func awaitEndOfInput() {
	must.Get(io.Copy(io.Discard, os.Stdin))
}

func milliseconds(elapsed time.Duration) float64 {
	return elapsed.Seconds() * 1000
}
