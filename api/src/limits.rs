//! Limits that clients and servers must agree on. The values are the same as in etcd.

/// The largest client request a member accepts by default (`--max-request-bytes`), in bytes.
pub const REQUEST_BYTES_MAX: usize = 1_572_864;

/// The number of bytes by which a message on the wire can exceed the request limit. It allows for
/// everything other than keys and values.
pub const REQUEST_OVERHEAD_BYTES: usize = 512 * 1024;

/// The largest response a client accepts, in bytes. Only a request's `limit` bounds a list.
pub const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// The default maximum number of operations in one transaction (`--max-txn-ops`).
pub const TXN_OPS_MAX: usize = 128;

/// The etcd version whose behavior Quorate implements. Clients enable features based on it.
pub const ETCD_VERSION: &str = "3.7.3";

/// The cluster version that goes with [`ETCD_VERSION`].
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";

/// The storage version that goes with [`ETCD_VERSION`].
pub const ETCD_STORAGE_VERSION: &str = "3.7.0";
