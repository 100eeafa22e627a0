//! One case per CEL rule of the CRD, with an object or update that the rule accepts and one that it
//! rejects. `cel` runs them and fails if a rule has no case.
//!
//! All cases are JSON merge patches on the smallest valid object.

/// A valid and an invalid example for one rule.
pub struct Case {
    /// The field path of the schema node that has the rule. It is empty for the root.
    pub at: &'static str,
    pub message: &'static str,
    /// The existing object for a rule about updates, or `None` for a rule about new objects.
    pub before: Option<Before>,
    pub accepted: &'static str,
    pub refused: &'static str,
}

pub struct Before {
    /// A JSON merge patch that turns the minimal KvCluster into the existing object.
    pub object: &'static str,
    /// A JSON merge patch for the existing object's status.
    pub status: &'static str,
}

pub const fn new(
    at: &'static str,
    message: &'static str,
    accepted: &'static str,
    refused: &'static str,
) -> Case {
    Case {
        at,
        message,
        before: None,
        accepted,
        refused,
    }
}

pub const fn change(
    at: &'static str,
    message: &'static str,
    before: Before,
    accepted: &'static str,
    refused: &'static str,
) -> Case {
    Case {
        at,
        message,
        before: Some(before),
        accepted,
        refused,
    }
}

const fn spec(object: &'static str) -> Before {
    Before { object, status: "" }
}

const SECRET: &str = "secretName is required";
const ISSUER: &str = "issuerRef is required";
const USED: &str = "secretName and caSecretName need mode Secret or CertManager";

/// One test case per CEL rule, in the order of `operator/src/crd/rules.rs`.
pub const CASES: &[Case] = &[
    new(
        "",
        "metadata.name is too long: at most 45 characters are allowed",
        r#"{"metadata":{"name":"a23456789-a23456789-a23456789-a23456789-a2345"}}"#,
        r#"{"metadata":{"name":"a23456789-a23456789-a23456789-a23456789-a23456"}}"#,
    ),
    new(
        "",
        "metadata.name must start with a letter",
        r#"{"metadata":{"name":"start-1"}}"#,
        r#"{"metadata":{"name":"1start"}}"#,
    ),
    new(
        "",
        "metadata.name must start with a letter and contain only",
        r#"{"metadata":{"name":"a-b"}}"#,
        r#"{"metadata":{"name":"a.b"}}"#,
    ),
    change(
        "",
        "volumes cannot shrink",
        spec(r#"{"spec":{"storage":{"size":"2Gi"}}}"#),
        r#"{"spec":{"storage":{"size":"3Gi"}}}"#,
        r#"{"spec":{"storage":{"size":"1Gi"}}}"#,
    ),
    change(
        "",
        "bootstrap cannot be changed once the cluster exists",
        Before {
            object: r#"{"spec":{"bootstrap":{"new":{}}}}"#,
            status: r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef"}}"#,
        },
        r#"{"spec":{"bootstrap":null}}"#,
        r#"{"spec":{"bootstrap":{"new":null,"adopt":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef"}}}}"#,
    ),
    change(
        "",
        "spec.bootstrap.switch cannot be removed while etcd serves",
        Before {
            object: r#"{"spec":{"bootstrap":{"switch":{"endpoints":["http://etcd:2379"]}}}}"#,
            status: r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef","switch":{"stage":"Mirroring"}}}"#,
        },
        r#"{"spec":{"bootstrap":{"switch":{"finish":"1"}}}}"#,
        r#"{"spec":{"bootstrap":null}}"#,
    ),
    change(
        "spec",
        "clusterDomain is immutable",
        spec(r#"{"spec":{"clusterDomain":"cluster.local"}}"#),
        r#"{"spec":{"replicas":5}}"#,
        r#"{"spec":{"clusterDomain":"other.local"}}"#,
    ),
    new(
        "spec.bootstrap",
        "set exactly one of new, adopt",
        r#"{"spec":{"bootstrap":{"adopt":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef"}}}}"#,
        r#"{"spec":{"bootstrap":{"new":{},"adopt":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef"}}}}"#,
    ),
    change(
        "spec.storage",
        "accessMode cannot be changed",
        spec(r#"{"spec":{"storage":{"accessMode":"ReadWriteOnce"}}}"#),
        r#"{"spec":{"storage":{"size":"20Gi"}}}"#,
        r#"{"spec":{"storage":{"accessMode":"ReadWriteOncePod"}}}"#,
    ),
    new(
        "spec.storage.size",
        "must be a size of at least 64Mi",
        r#"{"spec":{"storage":{"size":"64Mi"}}}"#,
        r#"{"spec":{"storage":{"size":"63Mi"}}}"#,
    ),
    change(
        "spec.tls.peer",
        "peer TLS cannot be switched on or off",
        spec(r#"{"spec":{"tls":{"peer":{"mode":"OperatorManaged"}}}}"#),
        r#"{"spec":{"tls":{"peer":{"mode":"Secret","secretName":"s"}}}}"#,
        r#"{"spec":{"tls":{"peer":{"mode":"Disabled"}}}}"#,
    ),
    new(
        "spec.tls.peer",
        SECRET,
        r#"{"spec":{"tls":{"peer":{"mode":"Secret","secretName":"s"}}}}"#,
        r#"{"spec":{"tls":{"peer":{"mode":"Secret"}}}}"#,
    ),
    new(
        "spec.tls.peer",
        ISSUER,
        r#"{"spec":{"tls":{"peer":{"mode":"CertManager","issuerRef":{"name":"i"}}}}}"#,
        r#"{"spec":{"tls":{"peer":{"mode":"CertManager"}}}}"#,
    ),
    change(
        "spec.tls.client",
        "clients without TLS would be cut off",
        spec(r#"{"spec":{"tls":{"client":{"mode":"Disabled"}}}}"#),
        r#"{"spec":{"tls":{"client":{"mode":"OperatorManaged","plaintext":"Allowed"}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"OperatorManaged"}}}}"#,
    ),
    change(
        "spec.tls.client",
        "clients with TLS would be cut off",
        spec(r#"{"spec":{"tls":{"client":{"mode":"OperatorManaged"}}}}"#),
        r#"{"spec":{"tls":{"client":{"plaintext":"Allowed"}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"Disabled","plaintext":"Allowed"}}}}"#,
    ),
    new(
        "spec.tls.client",
        SECRET,
        r#"{"spec":{"tls":{"client":{"mode":"Secret","secretName":"s"}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"Secret"}}}}"#,
    ),
    new(
        "spec.tls.client",
        ISSUER,
        r#"{"spec":{"tls":{"client":{"mode":"CertManager","issuerRef":{"name":"i"}}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"CertManager"}}}}"#,
    ),
    new(
        "spec.tls.peer",
        USED,
        r#"{"spec":{"tls":{"peer":{"mode":"Secret","secretName":"s"}}}}"#,
        r#"{"spec":{"tls":{"peer":{"secretName":"s"}}}}"#,
    ),
    new(
        "spec.tls.client",
        USED,
        r#"{"spec":{"tls":{"client":{"mode":"CertManager","issuerRef":{"name":"i"}}}}}"#,
        r#"{"spec":{"tls":{"client":{"issuerRef":{"name":"i"}}}}}"#,
    ),
    new(
        "spec.auth",
        "rootSecretName is required",
        r#"{"spec":{"auth":{"enabled":true,"rootSecretName":"s"}}}"#,
        r#"{"spec":{"auth":{"enabled":true}}}"#,
    ),
    new(
        "spec.service",
        "loadBalancerClass needs type LoadBalancer",
        r#"{"spec":{"service":{"type":"LoadBalancer","loadBalancerClass":"c"}}}"#,
        r#"{"spec":{"service":{"loadBalancerClass":"c"}}}"#,
    ),
    new(
        "spec.service",
        "externalTrafficPolicy Local needs type NodePort or LoadBalancer",
        r#"{"spec":{"service":{"type":"NodePort","externalTrafficPolicy":"Local"}}}"#,
        r#"{"spec":{"service":{"externalTrafficPolicy":"Local"}}}"#,
    ),
    new(
        "spec.extraVolumes",
        "must be a normalized path outside /var/lib/quorate and /etc/quorate",
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"a","emptyDir":{}},"mountPath":"/var/lib/a"}]}}"#,
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"a","emptyDir":{}},"mountPath":"/var/lib/quorate/data"}]}}"#,
    ),
    new(
        "spec.extraVolumes",
        "readOnly has no effect without mountPath",
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"a","emptyDir":{}},"readOnly":true,"mountPath":"/a"}]}}"#,
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"a","emptyDir":{}},"readOnly":true}]}}"#,
    ),
    new(
        "spec.podMetadata.labels",
        "the operator reserves the prefix",
        r#"{"spec":{"podMetadata":{"labels":{"team":"a"}}}}"#,
        r#"{"spec":{"podMetadata":{"labels":{"app.kubernetes.io/name":"a"}}}}"#,
    ),
    new(
        "spec.podMetadata.labels",
        "a label value must have at most 63",
        r#"{"spec":{"podMetadata":{"labels":{"team":"a.b-c_1"}}}}"#,
        r#"{"spec":{"podMetadata":{"labels":{"team":"a b"}}}}"#,
    ),
    new(
        "spec.scheduling.nodeSelector",
        "a label value must have at most 63",
        r#"{"spec":{"scheduling":{"nodeSelector":{"disk":"ssd"}}}}"#,
        r#"{"spec":{"scheduling":{"nodeSelector":{"disk":"-ssd"}}}}"#,
    ),
    new(
        "spec.quotaBackendBytes",
        "too small",
        r#"{"spec":{"quotaBackendBytes":1048576}}"#,
        r#"{"spec":{"quotaBackendBytes":1}}"#,
    ),
    new(
        "spec.resources",
        "a request exceeds its limit",
        r#"{"spec":{"resources":{"requests":{"memory":"1Gi"},"limits":{"memory":"1Gi"}}}}"#,
        r#"{"spec":{"resources":{"requests":{"memory":"2Gi"},"limits":{"memory":"1Gi"}}}}"#,
    ),
    new(
        "spec.podMetadata.annotations",
        "the operator reserves the prefix",
        r#"{"spec":{"podMetadata":{"annotations":{"team":"a"}}}}"#,
        r#"{"spec":{"podMetadata":{"annotations":{"quorate.dev/x":"a"}}}}"#,
    ),
    new(
        "spec.config",
        "contains a flag that is set by the operator",
        r#"{"spec":{"config":{"heartbeat-interval":"200"}}}"#,
        r#"{"spec":{"config":{"data-dir":"/tmp"}}}"#,
    ),
    new(
        "spec.config",
        "use spec.autoCompaction, spec.quotaBackendBytes",
        r#"{"spec":{"autoCompaction":{"mode":"Revision","retention":"1000"}}}"#,
        r#"{"spec":{"config":{"auto-compaction-retention":"1h"}}}"#,
    ),
    new(
        "spec",
        "clientSecrets needs tls.client.mode OperatorManaged",
        r#"{"spec":{"clientSecrets":[{"name":"a","format":"Kamaji"}]}}"#,
        r#"{"spec":{"clientSecrets":[{"name":"a","format":"Kamaji"}],"tls":{"client":{"mode":"Disabled"}}}}"#,
    ),
];
