# What the dashboards and the alerts must show in each state of `cargo xtask chart --states`.
#
# `alerts` lists the alerts that fire at the end. No other may fire at any time. Panels are checked in the last two
# seconds (`finally`), at all times (`throughout`), or by their highest values (`peaks`).
#
# `verdict` is what the CLI and the console must say on each member within 30 seconds. `verdict.rs` describes its fields.
#
# A panel has one range for all its series, or a range for each name in its legend. A name may contain one `*`, and
# may be absent if it ends with `?`. Ranges can use these facts:
#   puts, gets, failures, requests, latency   the load generator's rates per second, and the mean seconds of a put
#   rate                                      the puts per second that it offers
#   cpu, resident_bytes, open_files, age      the process of m0, according to the kernel
#   the fields of GET /status                 as m0 reports them
busy:
  alerts: []
  finally:
    Serving: 2
    Failures tolerated: 1
    Write latency, p99: latency / 4 to latency * 20
    Fullest resource: disk_used_bytes / disk_bytes ±2%
    Backup age: 0 to 3
    Alerts firing: 0
    Request rate: {Put: puts ±10%, Range: gets ±15%}
    Requests by member: {m0: requests ±15%}
    Request latency, p99: {Put: latency / 4 to latency * 20, Range: 0.0009 to latency * 20}
    Request latency, median: {Put: latency / 10 to latency * 1.5, Range: 0.0004 to latency}
    Error rate: 0
    Voters: 3
    Learners: 0
    Members: {Value *: 1, Role m0: 1, Role m*: 0, Uptime m*: age ±25%, Starts m*: incarnation}
    Leader changes: 0
    Failovers: {}
    Elections and term: {elections m*: 0, term: term}
    Responses by code: {OK: requests ±10%}
    HTTP requests by status: {"200": requests * 0.9 to requests * 1.3}
    In-flight and rejected requests: {in progress m0: 0 to 10, in progress m*: 0}
    Client connections: {m0: 21 to 22, m1: 2, m2: 1}
    Leases: 3
    Watchers: {m1: 1, m*: 0}
    Watch events: {m1: puts ±10%, m*: 0}
    Quota used: db_size_in_use_bytes / quota_bytes ±20%
    Volume used: disk_used_bytes / disk_bytes ±2%
    Data size: {on disk m*: db_size_bytes ±20%, in use m*: db_size_in_use_bytes ±20%}
    Keys: 100
    Retained revisions: revision ±20%
    WAL sync latency, p99: 0.0009 to latency * 20
    WAL sync latency, median: 0.0004 to latency
    Replication lag: {m0: 0 to 11, m1: 0 to 11, m2: 0 to 11}
    Committed entries: puts ±10%
    Apply backlog: 0 to 11
    Peer round trip, p99: {m0 to m1: 0.00005 to 0.2, m* to m0: 0.00005 to 0.2, m*: 0.00005 to 0.2}
    Snapshot transfers: {}
    Client traffic: {in m0: puts * 1008 ±10%, out m0: puts * 10 to puts * 50, "*": 0}
    Age of the latest base: age / 2 to age
    Archive gaps: 0
    Pruning failures: 0
    Backup lag: {lag: 0 to 3, interval: 1}
    Held history: {m*: 0 to db_size_bytes, limit: quota_bytes / 16 to disk_bytes}
    Bucket requests: {ok: 0.5 to 5}
    Standby lag: 0
    Memory: {m0: resident_bytes ±10%, m*: resident_bytes ±50%}
    CPU: {m0: cpu ±20%, m*: cpu / 20 to cpu * 1.5}
    File descriptors: {m0: open_files ±15%, m*: open_files / 3 to open_files}
    Clock skew: 0
    Event loop latency, p99: 0.00001 to latency * 20
    Fleet:
      Serving demo local: 2
      Failures tolerated demo local: 1
      Write latency, p99 demo local: latency / 4 to latency * 20
      Fullest resource demo local: disk_used_bytes / disk_bytes ±2%
      Backup age demo local: 0 to 3
      Alerts firing demo local: 0
  peaks:
    # Prometheus extrapolates the three grants to its window of five seconds.
    Lease activity: {granted: 0.3 to 1.2, renewed: 0, expired: 0}
idle:
  alerts: []
  finally:
    Serving: 2
    Write latency, p99: {}
    Backup age: 0
    Request rate: {}
    Responses by code: {}
    Committed entries: 0
    Replication lag: {m0: 0, m1: 0, m2: 0}
    Data size: {on disk m0: db_size_bytes, in use m0: db_size_in_use_bytes, "*": 1 to db_size_bytes * 1.5}
    Keys: 0
    Leases: 0
rolling restart:
  alerts: []
  verdict: {is: healthy, tolerates: 1}
  finally:
    Failures tolerated: 1
    Failovers: {request: 1 to 4}
    Members: {Value *: 1, Role m*: 0 to 1, Uptime m*: 10 to age, Starts m*: incarnation}
  throughout:
    Committed entries: 0 to puts * 2
learner down:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 1, faults: {m3: unreachable}, survives_a_kill: true}
  finally:
    Serving: 2
    Failures tolerated: 1
    Voters: 3
    Learners: 1
    Alerts firing: 1
    Snapshot transfers: {sent to m3: 1}
    Replication lag: {m3: puts * 10 to puts * age, m*: 0 to 11}
    Committed entries: puts ±10%
voter down:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 0, faults: {m2: unreachable}, silent: [2], survives_a_kill: false}
  finally:
    Serving: 2
    Failures tolerated: 0
    Error rate: 0
    Replication lag: {m2: revision ±20%, m*: 0 to 11}
scaling:
  alerts: []
  verdict: {is: healthy, tolerates: 1, survives_a_kill: true}
  finally:
    Voters: 3
    Members at fault: {}
mixed timeouts:
  alerts: []
  verdict: {is: healthy, tolerates: 1}
  finally:
    Members at fault: {}
voter frozen:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 0, faults: {m2: unreachable}, silent: [2], survives_a_kill: false}
  finally:
    Members at fault: {"m2: unreachable": 1}
voter cut off:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 0, faults: {m2: unreachable}, uninformed: [2], survives_a_kill: false}
  finally:
    Error rate: 0
one slow follower:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 0, faults: {m2: behind}, survives_a_kill: false}
  finally:
    Members at fault: {"m2: behind": 1}
two slow followers:
  alerts: [QuorateNotAvailable]
  verdict: {is: unavailable, faults: {m1: behind, m2: behind}}
  finally:
    Serving: 0
    Members at fault: {"m1: behind": 1, "m2: behind": 1}
leader killed:
  alerts: []
  verdict: {is: healthy, tolerates: 1}
  finally:
    Failures tolerated: 1
    Failovers: {leader_exit: 1}
    Leader changes: {m0: 0 to 2, m*: 1 ±20%}
no quorum:
  alerts: [QuorateMemberDown, QuorateNotAvailable]
  verdict: {is: unavailable, faults: {m1: unreachable, m2: unreachable}, silent: [1, 2]}
  finally:
    Serving: 0
    Failures tolerated: -1
    Backup age: -1
    Error rate: failures / requests ±15%
  throughout:
    Committed entries: 0 to rate * 1.5
NOSPACE alarm:
  alerts: [QuorateOutOfSpace]
  verdict: {is: no-space, tolerates: 1}
  finally:
    Serving: 1
    Quota used: db_size_in_use_bytes / quota_bytes ±20%
    Error rate: failures / requests ±5%
    Responses by code: {OK: gets ±15%, ResourceExhausted: failures ±10%}
CORRUPT alarm:
  alerts: [QuorateNotAvailable]
  verdict: {is: unavailable}
  finally:
    Serving: 0
    Error rate: failures / requests ±5%
full quota:
  alerts: [QuorateOutOfSpace, QuorateQuotaNearlyUsed]
  verdict: {is: no-space, tolerates: 1}
  finally:
    Serving: 1
    Fullest resource: db_size_in_use_bytes / quota_bytes ±0.1%
    Quota used: db_size_in_use_bytes / quota_bytes ±0.1%
full disk:
  alerts: [QuorateOutOfSpace, QuorateVolumeNearlyFull]
  verdict: {is: no-space, tolerates: 0}
  finally:
    Serving: 1
    Fullest resource: disk_used_bytes / disk_bytes ±1%
    Volume used: disk_used_bytes / disk_bytes ±1%
one full volume:
  alerts: [QuorateMemberDown, QuorateVolumeNearlyFull]
  # The verdict does not count on a full member, although it completes a quorum while it has memory for the writes.
  verdict: {is: degraded, tolerates: 0, faults: {m2: volume-full}, survives_a_kill: true}
  finally:
    Error rate: 0
memory pressure:
  alerts: [QuorateMemoryNearlyUsed, QuorateOutOfSpace]
  verdict: {is: no-space, tolerates: 0}
  finally:
    Serving: 1
    Fullest resource: 1 to 1.1
    Key memory used: 1 to 1.1
stalled disk:
  alerts: [QuorateMemberDown]
  verdict: {is: degraded, tolerates: 0, faults: {m2: disk-stalled}, survives_a_kill: false}
  finally:
    Serving: 2
    Failures tolerated: 0
    Error rate: 0
    Replication lag: {m2: revision ±20%, m*: 0 to 11}
all disks stalled:
  alerts: [QuorateNotAvailable]
  verdict: {is: unavailable, faults: {m0: disk-stalled, m1: disk-stalled, m2: disk-stalled}}
  finally:
    Serving: 0
    Failures tolerated: -1
clock skew:
  alerts: [QuorateClockWrong]
  finally:
    Serving: 2
    Clock skew: {m2: 3600 ±1%, m*: 0}
bad certificates:
  alerts: [QuorateMemberCertificateExpires, QuorateMemberCertificateExpiresSoon, QuorateCertificateReloadFailed, QuorateHandshakesFailing]
  finally:
    Time until certificates expire: {"client port, server": 172000 to 172800, "client port, ca": -120 to 0}
    Failed TLS handshakes: {client refused_by_other: 5 to 25, "client *?": 0 to 25}
    Rejected certificate files: {m0 client: 1}
denied bucket:
  alerts: [QuorateBackupUnhealthy]
  verdict: {is: degraded, tolerates: 1, survives_a_kill: true}
  finally:
    Serving: 2
    Backup age: -2
    Age of the latest base: {}
    Backup lag: {lag: age / 2 to age, interval: 1}
  peaks:
    Bucket requests: {denied: 0.1 to 10}
full tenant:
  alerts: [QuorateKeyspaceQuotaNearlyUsed, QuorateKeyspaceThrottled]
  finally:
    Serving: 2
    # A scrape reads the two counters of the difference a moment apart.
    Error rate: 0 to 0.03
    In-flight and rejected requests: {in progress m*: 0 to 40}
    Keyspace size: {full: 48000 to 50000, slow: 100000 ±15%, halted: 0}
    Keyspace quota used: {full: 0.96 to 1}
    Keyspace requests: {full: full_requests ±15%, slow: slow_requests ±25%, halted: 0}
    Keyspace throttling: {slow: slow_requests / 2 to slow_requests}
    Keyspace watchers: 0
# `cargo xtask chart --live` checks this one on Kubernetes. The cluster has just grown from three members to five,
# which share one node, and cannot reach its bucket.
operator:
  alerts: [QuorateMembersNotSpread]
  finally:
    Time since verification: 0 to age
    Operator/Clusters: 1
    Operator/Without quorum: 0
    Operator/Not available: 0
    Operator/Missing members: 0
    Operator/Operations: 0
    Operator/Operator is active: 1
    Operator/Members and quorum: {Desired *: 5, Members *: 5, Ready *: 5, Learners *: 0, "*": 1}
    Operator/Conditions that need attention: {"* False BackupReady": 1, "* False Ready": 1, "* True Reconciling": 1, "* SharedNode True Degraded": 1}
    Operator/Members ready: 5
    Operator/Learners: 0
    Operator/Lease holder: {operator-0: 1}
    Operator/Certificate expiry: {"*": 90 * 86400 ±1%, "*-ca": 3600 * 86400 ±1%}
    Operator/Outdated members: 0
    Operator/Leader changes: 0
    Operator/Watch errors: 0
  peaks:
    Operator/Operations: 1
    Operator/Missing members: 1
    Operator/Operation age: {"* {{type}}": 0, "*": 1 to age}
    Operator/Steps: {"*": 5 to 200}
    Operator/Blocked reconciliations: 0
    Operator/Reconciliations: {"*": 0.1 to 50}
    Operator/Reconcile duration: {median: 0.001 to 10, p99: 0.001 to 30}
    Operator/Reconcile errors: 0
    Operator/Work queue: {waiting: 0 to 1, running: 0 to 1}
    Operator/Kubernetes API requests: {"*": 0.1 to 100}
