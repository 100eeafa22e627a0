"""Quorate from Python, through the JSON gateway: pip install -r requirements.txt; python main.py"""

import os

import etcd3gw

KEY = "examples/python/greeting"

host, port = os.environ.get("ENDPOINT", "localhost:2379").rsplit(":", 1)
client = etcd3gw.client(host=host, port=int(port))

client.put(KEY, "hello")
[(value, seen)] = client.get(KEY, metadata=True)
print("read:", value.decode())

# Write only if it still has the value that we read.
print("swapped:", client.replace(KEY, value, "hello, world"))
print("swapped again:", client.replace(KEY, value, "hello, world"))

# A watch that begins behind what we have read misses nothing.
change = client.watch_once(KEY, timeout=30, start_revision=int(seen["mod_revision"]) + 1)
print("watched:", change["kv"]["value"].decode())

# A key with a lease goes when that expires or is revoked.
lease = client.lease(ttl=60)
client.put(KEY, "for now", lease=lease)
lease.revoke()
print("keys after the lease:", len(client.get(KEY)))
