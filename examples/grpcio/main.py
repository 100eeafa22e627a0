"""Quorate from Python, with gRPC: pip install -r requirements.txt; python main.py

ENDPOINT is a gRPC target, such as ipv4:///10.0.0.1:2379,10.0.0.2:2379 or unix:///run/quorate.sock.
"""

import os
import sys
from pathlib import Path

import grpc

KEY: bytes = b"examples/grpcio/greeting"

sys.path.append(str(Path(__file__).resolve().parents[2] / "api/proto"))
pb, stubs = grpc.protos_and_services("etcdserverpb/rpc.proto")
target: str = os.environ.get("ENDPOINT", "localhost:2379")
channel = grpc.insecure_channel(target, [("grpc.enable_http_proxy", 0)])
kv = stubs.KVStub(channel)

kv.Put(pb.PutRequest(key=KEY, value=b"hello"))
[seen] = kv.Range(pb.RangeRequest(key=KEY)).kvs
print("read:", seen.value.decode())

# Write only if the key has not changed since we read it.
swap = pb.TxnRequest(
    compare=[pb.Compare(key=KEY, target="MOD", mod_revision=seen.mod_revision)],
    success=[pb.RequestOp(request_put=pb.PutRequest(key=KEY, value=b"hello, world"))],
)
print("swapped:", kv.Txn(swap).succeeded)
print("swapped again:", kv.Txn(swap).succeeded)

# Start the watch right after the revision that we read, so that it misses no change.
create = pb.WatchCreateRequest(key=KEY, start_revision=seen.mod_revision + 1)
watch = stubs.WatchStub(channel).Watch(iter([pb.WatchRequest(create_request=create)]))
change = next(event for response in watch for event in response.events)
watch.cancel()
print("watched:", change.kv.value.decode())

# A key with a lease is deleted when the lease expires or is revoked.
leases = stubs.LeaseStub(channel)
lease: int = leases.LeaseGrant(pb.LeaseGrantRequest(TTL=60)).ID
kv.Put(pb.PutRequest(key=KEY, value=b"for now", lease=lease))
leases.LeaseRevoke(pb.LeaseRevokeRequest(ID=lease))
print("keys after the lease:", kv.Range(pb.RangeRequest(key=KEY)).count)
