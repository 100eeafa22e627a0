//! The spec fields for network access to members: TLS, Service and NetworkPolicy.
//!
//! Must not know: how certificates are issued or rotated.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyPeer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// TLS of the members' ports.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct TlsSpec {
    /// TLS between members. It cannot be enabled or disabled later. A switch to other certificates
    /// starts only when every member accepts both the old and the new ones.
    pub peer: PeerTls,
    /// TLS between clients and members.
    pub client: ClientTls,
}

/// TLS between members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct PeerTls {
    /// Source of the certificates: `OperatorManaged` (the operator issues them from a CA of its
    /// own), `CertManager`, `Secret`, or `Disabled` for no TLS.
    pub mode: TlsMode,
    /// The cert-manager issuer. Required with mode `CertManager`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Name of the Secret with `tls.crt`, `tls.key` and `ca.crt`. Required with mode `Secret`; with
    /// mode `CertManager`, the Secret that cert-manager writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub secret_name: Option<String>,
    /// Name of the Secret with `ca.crt`, if that is not in `secretName`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub ca_secret_name: Option<String>,
    /// Validity of each certificate. Certificates are renewed after two thirds of it.
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub duration: String,
}

impl Default for PeerTls {
    fn default() -> PeerTls {
        PeerTls {
            mode: TlsMode::OperatorManaged,
            issuer_ref: None,
            secret_name: None,
            ca_secret_name: None,
            duration: "2160h".to_owned(),
        }
    }
}

/// TLS between clients and members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientTls {
    /// Source of the certificates: `OperatorManaged` (the operator issues them from a CA of its
    /// own), `CertManager`, `Secret`, or `Disabled` for no TLS.
    pub mode: TlsMode,
    /// The cert-manager issuer. Required with mode `CertManager`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Name of the Secret with `tls.crt`, `tls.key` and `ca.crt`. Required with mode `Secret`; with
    /// mode `CertManager`, the Secret that cert-manager writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub secret_name: Option<String>,
    /// Name of the Secret with `ca.crt`, if that is not in `secretName`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub ca_secret_name: Option<String>,
    /// Validity of each certificate. Certificates are renewed after two thirds of it.
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub duration: String,
    /// Whether clients need a certificate: `Required`, `Optional` or `None`.
    pub client_auth: ClientAuth,
    /// Whether clients without TLS, and so without a certificate, are served on the same port:
    /// `Refused` or `Allowed`. Allow it while clients migrate to or from TLS.
    pub plaintext: Plaintext,
    /// Additional DNS names and IP addresses in the server certificate, such as those of a load
    /// balancer. Needs mode `OperatorManaged` or `CertManager`. A change restarts no member.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 253)))]
    pub extra_names: Vec<String>,
    /// Name of a Secret with a client CA that several clusters share, which a KvKeyspace requires.
    /// The operator creates and rotates it. Needs mode `OperatorManaged` and `spec.auth.enabled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 45), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub authority_secret_name: Option<String>,
}

impl Default for ClientTls {
    fn default() -> ClientTls {
        ClientTls {
            mode: TlsMode::OperatorManaged,
            issuer_ref: None,
            secret_name: None,
            ca_secret_name: None,
            duration: "2160h".to_owned(),
            client_auth: ClientAuth::Required,
            plaintext: Plaintext::Refused,
            extra_names: Vec::new(),
            authority_secret_name: None,
        }
    }
}

/// Source of certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// The operator issues them from a CA of its own.
    OperatorManaged,
    /// cert-manager issues them.
    CertManager,
    /// A Secret holds them.
    Secret,
    /// No TLS.
    Disabled,
}

/// Whether clients need a certificate.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// Every client needs a certificate.
    Required,
    /// A certificate is optional, but must be valid if it is presented.
    Optional,
    /// No certificate is requested.
    None,
}

/// Whether clients without TLS are also served.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// Only clients with TLS are served.
    Refused,
    /// Clients with and without TLS are served.
    Allowed,
}

/// A cert-manager issuer.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Kind of the issuer: `Issuer` or `ClusterIssuer`.
    #[serde(default = "default_issuer_kind")]
    #[schemars(length(max = 63))]
    pub kind: String,
    /// API group of the issuer.
    #[serde(default = "default_issuer_group")]
    #[schemars(length(max = 253))]
    pub group: String,
}

fn default_issuer_kind() -> String {
    "Issuer".to_owned()
}

fn default_issuer_group() -> String {
    "cert-manager.io".to_owned()
}

/// The Service for clients.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ServiceSpec {
    /// Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`.
    #[serde(rename = "type")]
    pub type_: ServiceType,
    /// Labels added to the Service. The operator's own labels are reserved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub labels: BTreeMap<String, String>,
    /// Annotations of the Service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,
    /// Class of the load balancer. Needs type `LoadBalancer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub load_balancer_class: Option<String>,
    /// Where traffic from outside is sent: to any node (`Cluster`) or only to members on the node
    /// that received it (`Local`). `Local` needs type `NodePort` or `LoadBalancer`.
    pub external_traffic_policy: TrafficPolicy,
    /// Port on every node. Needs type `NodePort` or `LoadBalancer`. Default: Kubernetes assigns
    /// one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Client address ranges that the load balancer admits, as in `10.0.0.0/8`. Needs type
    /// `LoadBalancer`. Default: any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 43)))]
    pub load_balancer_source_ranges: Vec<String>,
    /// IP families of the Service: `SingleStack`, `PreferDualStack` or `RequireDualStack`. Default:
    /// the primary family of the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
}

/// IP families of a Service.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::enum_variant_names, reason = "Kubernetes defines these names")]
pub enum IpFamilyPolicy {
    /// One family.
    SingleStack,
    /// Both families, if the Kubernetes cluster has both.
    PreferDualStack,
    /// Both families.
    RequireDualStack,
}

/// Type of the Service for clients.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Reachable on a port of every node.
    NodePort,
    /// Reachable through a load balancer.
    LoadBalancer,
}

/// Where traffic from outside is sent.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrafficPolicy {
    /// To members on any node.
    #[default]
    Cluster,
    /// To members on the node that received it.
    Local,
}

/// The NetworkPolicy of the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct NetworkPolicySpec {
    /// Create a NetworkPolicy that lets only members reach the peer port, and only the operator the
    /// admin port.
    pub enabled: bool,
    /// Sources allowed on the client port. Default: any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub client_from: Vec<NetworkPolicyPeer>,
    /// Sources allowed on the metrics port. Default: any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub metrics_from: Vec<NetworkPolicyPeer>,
    /// Additional egress rules, such as one for a trace collector. By default, the pods can reach
    /// only DNS and each other.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub egress: Vec<NetworkPolicyEgressRule>,
}

impl Default for NetworkPolicySpec {
    fn default() -> NetworkPolicySpec {
        NetworkPolicySpec {
            enabled: true,
            client_from: Vec::new(),
            metrics_from: Vec::new(),
            egress: Vec::new(),
        }
    }
}

/// Access mode of the web console. The values are not `On` and `Off`, which are booleans in YAML.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsoleMode {
    /// The console allows everything that the logged-in user is permitted to do.
    #[default]
    Enabled,
    /// The console rejects changes from all users.
    ReadOnly,
    /// There is no console.
    Disabled,
}

/// Credentials for one consumer.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClientSecretSpec {
    /// Name of the Secret. For `ClusterAPI`, the name of the Cluster: its Secrets are
    /// `<name>-etcd` and `<name>-apiserver-etcd-client`.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Format of the Secret: `HyperShift`, `VCluster`, `ClusterAPI` or `Kamaji`. `Kamaji` includes
    /// the key of the client CA, so its holder can authenticate as any user.
    pub format: ClientSecretFormat,
}

impl ClientSecretSpec {
    /// Returns the names of the Secrets that this entry produces.
    pub fn secret_names(&self) -> Vec<String> {
        let suffixes: &[&str] = match self.format {
            ClientSecretFormat::ClusterAPI => &["-etcd", "-apiserver-etcd-client"],
            _ => &[""],
        };
        suffixes
            .iter()
            .map(|it| format!("{}{it}", self.name))
            .collect()
    }
}

/// The format of a Secret for clients.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientSecretFormat {
    /// `ca.crt`, `ca.key`, `tls.crt`, `tls.key`.
    Kamaji,
    /// `etcd-client-ca.crt`, `etcd-client.crt`, `etcd-client.key`.
    HyperShift,
    /// `ca.crt`, `tls.crt`, `tls.key`.
    VCluster,
    /// Two Secrets with the label `cluster.x-k8s.io/cluster-name`.
    ClusterAPI,
}
