//! The wire API: messages, gRPC stubs and a [`client`] for etcd's client API and Quorate's own
//! services.
//!
//! The messages are generated from `api/proto` by `cargo xtask codegen` and committed, so a build
//! needs no code generator. Byte fields are [`prost::bytes::Bytes`], so a decoded request shares
//! the buffer that it arrived in.
//!
//! The crate also holds the code that the server, the CLI and the operator must agree on: [`tls`]
//! for certificates, [`limits`] for message sizes, [`settings`] for the settings file, and
//! [`units`], [`moment`] and [`text`] for parsing user input.
//!
//! Must not know: how a member stores data, replicates it or serves requests.
#![allow(
    missing_docs,
    reason = "the fields of messages are explained in the proto"
)]

pub mod client;
pub mod document;
pub mod host;
mod kubernetes;
pub mod limits;
pub mod moment;
#[doc(hidden)]
pub mod revisions;
pub mod router;
pub mod routes;
pub mod settings;
pub mod text;
pub mod tls;
pub mod units;
pub mod yaml;

/// etcd's versioned key-value pairs and their change events.
pub mod mvccpb {
    include!("gen/mvccpb.rs");
}

/// Users, roles and permissions.
pub mod authpb {
    include!("gen/authpb.rs");
}

/// etcd's client API: KV, Watch, Lease, Cluster, Maintenance, Auth.
pub mod etcdserverpb {
    include!("gen/etcdserverpb.rs");
}

/// etcd's Lock service.
pub mod v3lockpb {
    include!("gen/v3lockpb.rs");
}

/// etcd's Election service.
pub mod v3electionpb {
    include!("gen/v3electionpb.rs");
}

/// Quorate's admin service, which reads and changes identity and membership.
pub mod admin {
    /// The `quorate.admin.v1` package.
    #[expect(clippy::too_many_lines, reason = "generated")]
    pub mod v1 {
        include!("gen/quorate.admin.v1.rs");
    }
}

/// The status of continuous backup, and the retained snapshots.
pub mod backup {
    /// The `quorate.backup.v1` package.
    pub mod v1 {
        include!("gen/quorate.backup.v1.rs");
    }
}

/// The time and author of each revision.
pub mod history {
    /// The `quorate.history.v1` package.
    pub mod v1 {
        include!("gen/quorate.history.v1.rs");
    }
}

/// Keyspaces, which confine clients to their own keys, leases and limits.
pub mod keyspace {
    /// The `quorate.keyspace.v1` package.
    pub mod v1 {
        include!("gen/quorate.keyspace.v1.rs");
    }
}

/// The versions of the members, and the feature level.
pub mod upgrade {
    /// The `quorate.upgrade.v1` package.
    pub mod v1 {
        include!("gen/quorate.upgrade.v1.rs");
    }
}

/// Inspection of a store's contents, waiting clients and health, for the console and the CLI.
pub mod inspect {
    /// The `quorate.inspect.v1` package.
    pub mod v1 {
        include!("gen/quorate.inspect.v1.rs");
    }
}

/// The live switch from etcd, on the admin port.
pub mod switch {
    /// The `quorate.switch.v1` package.
    #[expect(clippy::too_many_lines, reason = "generated")]
    pub mod v1 {
        include!("gen/quorate.switch.v1.rs");
    }
}

/// The OTLP messages for exporting spans to an OpenTelemetry collector.
pub mod otlp {
    include!("gen/otlp.rs");
}

/// The encoded descriptors of a member's services and their imports, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("gen/descriptors.bin");
