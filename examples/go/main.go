// Quorate from Go, with etcd's own client: go run .
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

const key = "examples/go/greeting"

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	endpoint := cmp.Or(os.Getenv("ENDPOINT"), "localhost:2379")
	client := must(etcd.New(etcd.Config{Endpoints: []string{endpoint}}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	must(client.Put(ctx, key, "hello"))
	seen := must(client.Get(ctx, key)).Kvs[0]
	fmt.Printf("read: %s\n", seen.Value)

	// Write only if nobody else has since we read.
	swap := func() bool {
		unchanged := etcd.Compare(etcd.ModRevision(key), "=", seen.ModRevision)
		return must(client.Txn(ctx).If(unchanged).Then(etcd.OpPut(key, "hello, world")).Commit()).Succeeded
	}
	fmt.Println("swapped:", swap())
	fmt.Println("swapped again:", swap())

	// A watch that begins behind what we have read misses nothing.
	changes := <-client.Watch(ctx, key, etcd.WithRev(seen.ModRevision+1))
	fmt.Printf("watched: %s\n", must(changes.Events, changes.Err())[0].Kv.Value)

	// A key with a lease goes when that expires or is revoked.
	lease := must(client.Grant(ctx, 60)).ID
	must(client.Put(ctx, key, "for now", etcd.WithLease(lease)))
	must(client.Revoke(ctx, lease))
	fmt.Println("keys after the lease:", must(client.Get(ctx, key)).Count)
}
