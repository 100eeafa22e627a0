// Takes a lock once with etcd's Go client, and runs a command while it holds it.
//
// Usage: contender ENDPOINTS TTL NAME COMMAND...
//
// The command gets the fencing token in QUORATE_LOCK_REVISION, as it does from `quorate lock`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3], os.Args[4:]); err != nil {
		log.Fatal(err)
	}
}

func run(endpoints, ttlText, name string, command []string) error {
	ttl, err := strconv.Atoi(ttlText)
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(endpoints, ","),
		DialTimeout: 5 * time.Second,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer session.Close()
	mutex := concurrency.NewMutex(session, name)
	if err := mutex.Lock(clientv3.WithRequireLeader(context.Background())); err != nil {
		return err
	}
	own, err := client.Get(context.Background(), mutex.Key())
	if err != nil {
		return err
	}
	if len(own.Kvs) == 0 {
		return concurrency.ErrSessionExpired
	}
	child := exec.Command(command[0], command[1:]...)
	child.Env = append(os.Environ(), fmt.Sprint("QUORATE_LOCK_REVISION=", own.Kvs[0].CreateRevision))
	return child.Run()
}
