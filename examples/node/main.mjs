// Quorate from Node: npm ci && node main.mjs

import { once } from "node:events";
import { Etcd3 } from "etcd3";

const key = "examples/node/greeting";
const client = new Etcd3({ hosts: process.env.ENDPOINT ?? "localhost:2379" });

await client.put(key).value("hello");
const [seen] = (await client.get(key).exec()).kvs;
console.log(`read: ${seen.value}`);

const watcher = await client.watch().key(key).create();
const changed = once(watcher, "put");

// Write only if nobody else has since we read.
const swap = () =>
  client.if(key, "Mod", "==", seen.mod_revision).then(client.put(key).value("hello, world")).commit();
console.log(`swapped: ${(await swap()).succeeded}`);
console.log(`swapped again: ${(await swap()).succeeded}`);

console.log(`watched: ${(await changed)[0].value}`);
await watcher.cancel();

// A key with a lease goes when that expires or is revoked.
const lease = client.lease(60);
await lease.put(key).value("for now");
await lease.revoke();
console.log(`keys after the lease: ${await client.getAll().prefix(key).count()}`);
client.close();
