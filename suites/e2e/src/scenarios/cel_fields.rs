//! Test cases for the CRD's CEL rules on single fields, and for its OpenAPI schema.

use super::cel_cases::{Case, new};

pub const CASES: &[Case] = &[
    new(
        "spec.podMetadata.labels",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"podMetadata":{"labels":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"podMetadata":{"labels":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.podMetadata.annotations",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"podMetadata":{"annotations":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"podMetadata":{"annotations":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.scheduling.nodeSelector",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"scheduling":{"nodeSelector":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"scheduling":{"nodeSelector":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.service.labels",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"service":{"labels":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"service":{"labels":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.service.annotations",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"service":{"annotations":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"service":{"annotations":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.storage.labels",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"storage":{"labels":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"storage":{"labels":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.storage.annotations",
        "a key must have an optional DNS prefix",
        r#"{"spec":{"storage":{"annotations":{"app.kubernetes.io/version":"a"}}}}"#,
        r#"{"spec":{"storage":{"annotations":{"a b":"a"}}}}"#,
    ),
    new(
        "spec.service.labels",
        "a label value",
        r#"{"spec":{"service":{"labels":{"a":"b"}}}}"#,
        r#"{"spec":{"service":{"labels":{"a":"b c"}}}}"#,
    ),
    new(
        "spec.service.labels",
        "the operator reserves",
        r#"{"spec":{"service":{"labels":{"a":"b"}}}}"#,
        r#"{"spec":{"service":{"labels":{"app.kubernetes.io/part-of":"b"}}}}"#,
    ),
    new(
        "spec.storage.labels",
        "a label value",
        r#"{"spec":{"storage":{"labels":{"a":"b"}}}}"#,
        r#"{"spec":{"storage":{"labels":{"a":"b c"}}}}"#,
    ),
    new(
        "spec.storage.labels",
        "the operator reserves",
        r#"{"spec":{"storage":{"labels":{"a":"b"}}}}"#,
        r#"{"spec":{"storage":{"labels":{"app.kubernetes.io/part-of":"b"}}}}"#,
    ),
    new(
        "spec.storage.annotations",
        "the operator reserves",
        r#"{"spec":{"storage":{"annotations":{"a":"b c"}}}}"#,
        r#"{"spec":{"storage":{"annotations":{"quorate.dev/ordinal":"1"}}}}"#,
    ),
    new(
        "spec.resources",
        "the memory limit is below 1Mi",
        r#"{"spec":{"resources":{"limits":{"memory":"512Mi"}}}}"#,
        r#"{"spec":{"resources":{"limits":{"memory":"512m"}}}}"#,
    ),
    new(
        "spec.image",
        "repository must not contain a tag",
        r#"{"spec":{"image":{"repository":"localhost:5000/quorate"}}}"#,
        r#"{"spec":{"image":{"repository":"quorate/quorate:0.1.0"}}}"#,
    ),
    new(
        "spec.autoCompaction",
        "retention must be a number",
        r#"{"spec":{"autoCompaction":{"mode":"Revision","retention":"1000"}}}"#,
        r#"{"spec":{"autoCompaction":{"mode":"Revision"}}}"#,
    ),
    new(
        "spec.repair.learnerDeadline",
        "must be a duration above zero",
        r#"{"spec":{"repair":{"learnerDeadline":"1d"}}}"#,
        r#"{"spec":{"repair":{"learnerDeadline":"0s"}}}"#,
    ),
    new(
        "spec.recovery.minOutage",
        "must be a duration above zero",
        r#"{"spec":{"recovery":{"minOutage":"1d"}}}"#,
        r#"{"spec":{"recovery":{"minOutage":"0s"}}}"#,
    ),
    new(
        "spec.update.progressDeadline",
        "must be a duration above zero",
        r#"{"spec":{"update":{"progressDeadline":"1d"}}}"#,
        r#"{"spec":{"update":{"progressDeadline":"0s"}}}"#,
    ),
    new(
        "spec.tls.peer",
        "duration must be at least",
        r#"{"spec":{"tls":{"peer":{"duration":"90d"}}}}"#,
        r#"{"spec":{"tls":{"peer":{"duration":"5m"}}}}"#,
    ),
    new(
        "spec.tls.client",
        "duration must be at least",
        r#"{"spec":{"tls":{"client":{"duration":"10m"}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"CertManager","issuerRef":{"name":"i"},"duration":"10m"}}}}"#,
    ),
    new(
        "spec.tls.client",
        "extraNames needs mode",
        r#"{"spec":{"tls":{"client":{"extraNames":["a"]}}}}"#,
        r#"{"spec":{"tls":{"client":{"mode":"Disabled","extraNames":["a"]}}}}"#,
    ),
    new(
        "spec",
        "tls.client.authoritySecretName needs",
        r#"{"spec":{"auth":{"enabled":true,"rootSecretName":"r"},"tls":{"client":{"authoritySecretName":"a"}}}}"#,
        r#"{"spec":{"tls":{"client":{"authoritySecretName":"a"}}}}"#,
    ),
    new(
        "spec",
        "the format Kamaji contains",
        r#"{"spec":{"auth":{"enabled":true,"rootSecretName":"r"},"tls":{"client":{"authoritySecretName":"a"}},"clientSecrets":[{"name":"c","format":"VCluster"}]}}"#,
        r#"{"spec":{"auth":{"enabled":true,"rootSecretName":"r"},"tls":{"client":{"authoritySecretName":"a"}},"clientSecrets":[{"name":"c","format":"Kamaji"}]}}"#,
    ),
    new(
        "spec.tls.client.extraNames",
        "each entry must be an IP address",
        r#"{"spec":{"tls":{"client":{"extraNames":["*.example.com","192.0.2.1","2001:db8::1"]}}}}"#,
        r#"{"spec":{"tls":{"client":{"extraNames":["example.com:2379"]}}}}"#,
    ),
    new(
        "spec.service",
        "nodePort needs type",
        r#"{"spec":{"service":{"type":"NodePort","nodePort":32379}}}"#,
        r#"{"spec":{"service":{"nodePort":32379}}}"#,
    ),
    new(
        "spec.service",
        "loadBalancerSourceRanges needs type",
        r#"{"spec":{"service":{"type":"LoadBalancer","loadBalancerSourceRanges":["10.0.0.0/8"]}}}"#,
        r#"{"spec":{"service":{"loadBalancerSourceRanges":["10.0.0.0/8"]}}}"#,
    ),
    new(
        "spec.service.loadBalancerSourceRanges",
        "each entry must be an address range",
        r#"{"spec":{"service":{"type":"LoadBalancer","loadBalancerSourceRanges":["fd00::/8"]}}}"#,
        r#"{"spec":{"service":{"type":"LoadBalancer","loadBalancerSourceRanges":["10.0.0.1"]}}}"#,
    ),
    new(
        "spec.networkPolicy",
        "egress needs enabled",
        r#"{"spec":{"networkPolicy":{"egress":[{}]}}}"#,
        r#"{"spec":{"networkPolicy":{"enabled":false,"egress":[{}]}}}"#,
    ),
    new(
        "spec.auth",
        "the user and the role root",
        r#"{"spec":{"auth":{"enabled":false,"users":[{"name":"a"}]}}}"#,
        r#"{"spec":{"auth":{"enabled":false,"users":[{"name":"root"}]}}}"#,
    ),
    new(
        "spec.auth",
        "a user has a role that is not declared",
        r#"{"spec":{"auth":{"enabled":false,"users":[{"name":"a","roles":["root"]}]}}}"#,
        r#"{"spec":{"auth":{"enabled":false,"users":[{"name":"a","roles":["r"]}]}}}"#,
    ),
    new(
        "spec.auth.roles",
        "each permission needs exactly one",
        r#"{"spec":{"auth":{"enabled":false,"roles":[{"name":"r","permissions":[{"access":"Read","key":"k"}]}]}}}"#,
        r#"{"spec":{"auth":{"enabled":false,"roles":[{"name":"r","permissions":[{"access":"Read"}]}]}}}"#,
    ),
    new(
        "spec.env",
        "the operator reserves POD_NAME",
        r#"{"spec":{"env":[{"name":"POD_NAMESPACE"}]}}"#,
        r#"{"spec":{"env":[{"name":"ETCD_DATA_DIR"}]}}"#,
    ),
    new(
        "spec.extraVolumes",
        "each volume needs a unique name",
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"a","emptyDir":{}}}]}}"#,
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"data","emptyDir":{}}}]}}"#,
    ),
    new(
        "spec",
        "each init container and sidecar",
        r#"{"spec":{"sidecars":[{"name":"a","image":"i"}]}}"#,
        r#"{"spec":{"sidecars":[{"name":"a","image":"i"}],"initContainers":[{"name":"a","image":"i"}]}}"#,
    ),
    new(
        "",
        "spec.clientSecrets names one of",
        r#"{"spec":{"clientSecrets":[{"name":"case-a","format":"Kamaji"}]}}"#,
        r#"{"spec":{"clientSecrets":[{"name":"case-peer-ca","format":"Kamaji"}]}}"#,
    ),
];

/// Merge patches for a minimal KvCluster, and whether the OpenAPI schema accepts each result.
pub const SCHEMA: &[(&str, bool)] = &[
    (r#"{"spec":{"resources":{"limits":{"cpu":0.5}}}}"#, false),
    (r#"{"spec":{"resources":{"limits":{"cpu":"0.5"}}}}"#, true),
    (r#"{"spec":{"resources":{"limits":{"cpu":2}}}}"#, true),
    (
        r#"{"spec":{"resources":{"limits":{"memory":"1GB"}}}}"#,
        false,
    ),
    (r#"{"spec":{"storage":{"size":"1e9"}}}"#, false),
    (r#"{"spec":{"version":"1.2"}}"#, false),
    (
        r#"{"spec":{"clientSecrets":[{"name":"A_b","format":"Kamaji"}]}}"#,
        false,
    ),
    (r#"{"spec":{"sidecars":[{"name":"a"}]}}"#, false),
    (
        r#"{"spec":{"sidecars":[{"name":"a","image":"i"},{"name":"a","image":"i"}]}}"#,
        false,
    ),
    (
        r#"{"spec":{"config":{"experimental-data-dir":"a"}}}"#,
        false,
    ),
    (r#"{"spec":{"bootstrap":{"adopt":{}}}}"#, true),
    (r#"{"spec":{"platformUserIDs":true}}"#, true),
];
