# The configuration of one member. The keys are the flags of `quorate node --help`.
#
# These values create a cluster of one member that only local clients can reach. Edit them before
# the first start: the keys that begin with `initial-` are ignored at later starts.
name: default
data-dir: /var/lib/quorate/default
# Keep one hour of history. Without compaction, the history grows until it fills the quota.
auto-compaction-retention: 1h

listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379
listen-peer-urls: http://localhost:2380
initial-advertise-peer-urls: http://localhost:2380

# For three members, give each its own name and URLs above, and the same list here:
# initial-cluster: a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
