// This file has the administrator's work: preparing a cluster, and logging in during a flood.

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"suites/internal/must"
)

const (
	setupTimeout = time.Minute
	registry     = "/registry/"
	podPrefix    = registry + "pods/"
	podCount     = 1000
	podBytes     = 2000
	putsPerTxn   = 100
)

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	must.Get(rand.Read(bytes))
	return bytes
}

// createObjects writes numbered keys under a prefix, and returns the revision of each.
func createObjects(ctx context.Context, client *clientv3.Client, prefix string, count, bytes int) []int64 {
	var revisions []int64
	for len(revisions) < count {
		puts := make([]clientv3.Op, min(putsPerTxn, count-len(revisions)))
		for at := range puts {
			puts[at] = clientv3.OpPut(fmt.Sprint(prefix, len(revisions)+at), string(randomBytes(bytes)))
		}
		response := must.Get(client.Txn(ctx).Then(puts...).Commit())
		for range puts {
			revisions = append(revisions, response.Header.Revision)
		}
	}
	return revisions
}

// setUp creates the users and the objects to list, and enables authentication.
func setUp() {
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	client := must.Get(logIn(ctx, ""))
	createObjects(ctx, client, podPrefix, podCount, podBytes)
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	for _, user := range []string{rootUser, quietUser, floodUser} {
		must.Get(client.UserAdd(ctx, user, user))
		must.Get(client.RoleAdd(ctx, user))
		must.Get(client.RoleGrantPermission(ctx, user, registry, clientv3.GetPrefixRangeEnd(registry), readWrite))
		must.Get(client.UserGrantRole(ctx, user, user))
	}
	must.Get(client.AuthEnable(ctx))
}

// timeRootLogin connects and logs in, and prints "end MILLISECONDS". A failure counts as the timeout.
func timeRootLogin() {
	started := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := logIn(ctx, rootUser)
	elapsed := time.Since(started)
	if err != nil {
		log.Printf("  root cannot log in: %v", err)
		elapsed = timeout
	}
	fmt.Println("end", milliseconds(elapsed))
}
