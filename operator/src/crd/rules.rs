//! The CEL rules of the resource and the merge keys of its lists, as tables.
//!
//! CEL is best effort for what depends on status; `validate` checks every rule again and the
//! planner is the guarantee. A rule with `oldSelf` must be true when nothing it reads has changed:
//! otherwise a mere status write could fail it and block the operator itself
//! (kubernetes/kubernetes#129503). For the same reason, rules about the name look at new objects
//! only.

pub(super) struct CelRule {
    /// The schema node it stands at, by field names from the root; empty for the root.
    pub path: &'static [&'static str],
    pub rule: &'static str,
    pub message: &'static str,
}

const fn rule(path: &'static [&'static str], rule: &'static str, message: &'static str) -> CelRule {
    CelRule {
        path,
        rule,
        message,
    }
}

/// What this version does not do, and what to do instead.
pub const NO_BACKUP: &str = "not available in this version; leave it out, and save all keys with `quorate list --values --output json`";
pub const NO_RESTORE: &str =
    "not available in this version; create the cluster with spec.bootstrap.new and write the data";
/// Accepts no value.
const NEVER: &str = "false";

const NOT_RESERVED: &str =
    "self.all(k, !k.startsWith('quorate.dev/') && !k.startsWith('app.kubernetes.io/'))";

const LABELS: &str =
    "self.all(k, self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))";
const LABELS_MESSAGE: &str = "a value of a label has at most 63 letters, digits, '-', '_' and '.', and begins and ends with a letter or digit";

pub(super) const RULES: &[CelRule] = &[
    rule(
        &[],
        "oldSelf.hasValue() || size(self.metadata.name) <= 45",
        "metadata.name is too long: at most 45 characters are allowed, because labels of the pods contain it",
    ),
    rule(
        &[],
        "oldSelf.hasValue() || self.metadata.name.matches('^[a-z][-a-z0-9]*$')",
        "metadata.name must start with a letter and contain only lower-case letters, digits and '-', because Services are named after it",
    ),
    rule(
        &[],
        "self.spec.storage.size == oldSelf.spec.storage.size || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(self.status) && has(self.status.storage) && has(self.status.storage.capacity) && quantity(self.spec.storage.size).compareTo(quantity(self.status.storage.capacity)) >= 0)",
        "volumes cannot shrink",
    ),
    rule(
        &[],
        "self.spec.replicas == oldSelf.spec.replicas || !(self.spec.hibernate || oldSelf.spec.hibernate)",
        "size is frozen while hibernating",
    ),
    rule(
        &[],
        "self.spec.replicas == oldSelf.spec.replicas || !has(self.status) || !has(self.status.operation) || !(self.status.operation.type in ['ScaleUp','ScaleDown']) || (self.status.operation.type == 'ScaleUp' ? self.spec.replicas >= self.status.operation.fromReplicas : self.spec.replicas <= self.status.operation.fromReplicas)",
        "a scale is in flight; only back to its start is allowed",
    ),
    rule(
        &[],
        "self.spec.version == oldSelf.spec.version || !has(self.status) || !has(self.status.version) || !has(self.status.version.feature) || (self.spec.version.split('.')[0] == self.status.version.feature.split('.')[0] && int(self.spec.version.split('.')[1]) - int(self.status.version.feature.split('.')[1]) in [0, 1])",
        "one minor at a time, from the feature version",
    ),
    // While no cluster is on record its volumes may be taken over, and afterwards nobody reads it.
    rule(
        &[],
        "!has(self.spec.bootstrap) || !has(self.status) || !has(self.status.clusterUUID) || (has(oldSelf.spec.bootstrap) && self.spec.bootstrap == oldSelf.spec.bootstrap)",
        "bootstrap cannot be changed once the cluster exists",
    ),
    rule(
        &["spec"],
        "has(self.clusterDomain) == has(oldSelf.clusterDomain) && (!has(self.clusterDomain) || self.clusterDomain == oldSelf.clusterDomain)",
        "clusterDomain is immutable",
    ),
    rule(
        &["spec", "bootstrap"],
        "[has(self.new), has(self.restore), has(self.adopt)].filter(x, x).size() == 1",
        "exactly one of new, adopt",
    ),
    rule(&["spec", "bootstrap", "restore"], NEVER, NO_RESTORE),
    rule(
        &["spec", "storage"],
        "has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",
        "storageClassName cannot be changed; if no volume came of it, delete the KvCluster and create it again",
    ),
    rule(
        &["spec", "storage"],
        "has(self.accessMode) == has(oldSelf.accessMode) && (!has(self.accessMode) || self.accessMode == oldSelf.accessMode)",
        "accessMode cannot be changed; if no volume came of it, delete the KvCluster and create it again",
    ),
    rule(
        &["spec", "storage", "size"],
        "isQuantity(self) && quantity(self).compareTo(quantity('64Mi')) >= 0",
        "not a size of at least 64Mi",
    ),
    rule(
        &["spec", "tls", "peer"],
        "self.mode == oldSelf.mode || (self.mode != 'Disabled' && oldSelf.mode != 'Disabled')",
        "peer TLS cannot be switched on or off",
    ),
    rule(&["spec", "tls", "peer"], HAS_SECRET, HAS_SECRET_MESSAGE),
    rule(&["spec", "tls", "peer"], HAS_ISSUER, HAS_ISSUER_MESSAGE),
    rule(
        &["spec", "tls", "client"],
        "oldSelf.mode != 'Disabled' || self.mode == 'Disabled' || self.plaintext == 'Allowed'",
        TLS_ON,
    ),
    rule(
        &["spec", "tls", "client"],
        "oldSelf.mode == 'Disabled' || self.mode != 'Disabled' || oldSelf.plaintext == 'Allowed'",
        TLS_OFF,
    ),
    rule(&["spec", "tls", "client"], HAS_SECRET, HAS_SECRET_MESSAGE),
    rule(&["spec", "tls", "client"], HAS_ISSUER, HAS_ISSUER_MESSAGE),
    rule(&["spec", "tls", "peer"], USED, USED_MESSAGE),
    rule(&["spec", "tls", "client"], USED, USED_MESSAGE),
    rule(
        &["spec", "auth"],
        "!self.enabled || has(self.rootSecretName)",
        "missing reference: rootSecretName",
    ),
    rule(
        &["spec"],
        "!has(self.clientSecrets) || size(self.clientSecrets) == 0 || self.tls.client.mode == 'OperatorManaged'",
        "clientSecrets needs tls.client.mode OperatorManaged",
    ),
    rule(
        &["spec", "backup"],
        "!has(self.schedule) && !(has(self.onDelete) && self.onDelete)",
        NO_BACKUP,
    ),
    rule(
        &["spec", "service"],
        "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'",
        "loadBalancerClass needs type LoadBalancer",
    ),
    rule(
        &["spec", "service"],
        "self.externalTrafficPolicy == 'Cluster' || self.type != 'ClusterIP'",
        "externalTrafficPolicy Local needs type NodePort or LoadBalancer",
    ),
    rule(
        &["spec", "extraVolumes"],
        "!self.exists(v, v.mountPath.matches('^/(var/lib|etc)/quorate(/|$)|/[.][.]?(/|$)'))",
        OWN_FOLDERS,
    ),
    rule(
        &["spec", "podMetadata", "labels"],
        NOT_RESERVED,
        "reserved prefix",
    ),
    rule(
        &["spec", "podMetadata", "annotations"],
        NOT_RESERVED,
        "reserved prefix",
    ),
    rule(&["spec", "podMetadata", "labels"], LABELS, LABELS_MESSAGE),
    rule(
        &["spec", "scheduling", "nodeSelector"],
        LABELS,
        LABELS_MESSAGE,
    ),
    rule(
        &["spec", "quotaBackendBytes"],
        "self == 0 || self >= 1048576",
        "too small; use 1048576 or more, or leave it out for what fits into the volumes",
    ),
    rule(
        &["spec", "resources"],
        "!has(self.requests) || !has(self.limits) || ['cpu', 'memory'].all(k, !(k in self.requests) || !(k in self.limits) || quantity(string(self.requests[k])).compareTo(quantity(string(self.limits[k]))) <= 0)",
        "a request is more than its limit; raise the limit, or ask for less",
    ),
    rule(
        &["spec", "config"],
        "!self.exists(k, k in ['admin-cert-allowed-cn','admin-cert-file','admin-key-file','admin-trusted-ca-file','admin-url','advertise-client-urls','cert-file','client-cert-auth','client-cert-optional','client-plaintext','data-dir','epoch','initial-advertise-peer-urls','initial-cluster','initial-cluster-state','key-file','listen-admin','listen-client-urls','listen-metrics-urls','listen-peer-urls','name','peer-cert-allowed-cn','peer-cert-file','peer-key-file','peer-trusted-ca-file','settings-file','trusted-ca-file'])",
        "set by the operator",
    ),
    rule(
        &["spec", "config"],
        "!self.exists(k, k in ['auto-compaction-mode','auto-compaction-retention','console','quota-backend-bytes'])",
        "use spec.autoCompaction and spec.quotaBackendBytes, and spec.console",
    ),
];

/// Where members have their data, settings and certificates, no other volume may hide them.
pub const OWN_FOLDERS: &str =
    "is no plain path outside of /var/lib/quorate and /etc/quorate; mount it elsewhere";
/// Why client TLS is not switched on, and how it is.
pub const TLS_ON: &str = "clients without TLS would be cut off; set plaintext to Allowed in the same change, move the clients when TLSReady is True, then set plaintext to Refused";
/// Why client TLS is not switched off, and how it is.
pub const TLS_OFF: &str = "clients with TLS would be cut off; set plaintext to Allowed first, move the clients when Ready is True, then set mode to Disabled";
const HAS_SECRET: &str = "self.mode != 'Secret' || has(self.secretName)";
const HAS_SECRET_MESSAGE: &str = "missing reference: secretName";
const HAS_ISSUER: &str = "self.mode != 'CertManager' || has(self.issuerRef)";
const HAS_ISSUER_MESSAGE: &str = "missing reference: issuerRef";
const USED: &str = "self.mode != 'OperatorManaged' || !(has(self.secretName) || has(self.caSecretName) || has(self.issuerRef))";
const USED_MESSAGE: &str =
    "secretName and caSecretName need mode Secret or CertManager, issuerRef needs mode CertManager";

/// Lists that server-side apply merges by a key.
pub(super) const LIST_MAPS: &[(&[&str], &str)] = &[
    (&["spec", "auth", "roles"], "name"),
    (&["spec", "auth", "users"], "name"),
    (&["spec", "clientSecrets"], "name"),
    (&["status", "members"], "ordinal"),
    (&["status", "conditions"], "type"),
];
