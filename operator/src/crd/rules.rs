//! Tables of the resource's CEL rules and the merge keys of its lists.
//!
//! CEL is best effort for rules that depend on the status. `validate` checks every rule again, and
//! the planner provides the guarantee. A rule with `oldSelf` must hold when none of its inputs has
//! changed. Otherwise it could reject a status write and block the operator
//! (kubernetes/kubernetes#129503). For the same reason, rules about the name apply only to new
//! objects.

pub(super) struct CelRule {
    /// The field path of the schema node that the rule applies to. Empty for the root.
    pub path: &'static [&'static str],
    pub rule: &'static str,
    pub message: &'static str,
}

pub(super) const fn rule(
    path: &'static [&'static str],
    rule: &'static str,
    message: &'static str,
) -> CelRule {
    CelRule {
        path,
        rule,
        message,
    }
}

/// A DNS name, which may start with a wildcard. Its last label has a letter, unlike an IP address.
pub const HOST_NAME: &str =
    "^([*][.])?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?[.])*[a-z]([-a-z0-9]{0,61}[a-z0-9])?$";

const KEYS: &str = "self.all(k, !format.qualifiedName().validate(k).hasValue())";
const KEYS_MESSAGE: &str = "a key must have an optional DNS prefix with '/', followed by at most 63 letters, digits, '-', '_' and '.'";
const POSITIVE: &str = "self.matches('[1-9]')";
const POSITIVE_MESSAGE: &str = "must be a duration above zero, as in 15m or 1h30m";
// CEL's `duration()` cannot parse days or weeks, so such values are matched by a pattern.
const LIFETIME: &str = "self.duration.matches('[1-9].*[dw]') || duration(self.duration) >= duration(self.mode == 'CertManager' ? '1h' : '10m')";
const LIFETIME_MESSAGE: &str =
    "duration must be at least 10m, and at least 1h with mode CertManager";

const LABELS: &str =
    "self.all(k, self[k].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))";
const LABELS_MESSAGE: &str = "a label value must have at most 63 letters, digits, '-', '_' and \
    '.', and start and end with a letter or digit";

pub(super) const RULES: &[CelRule] = &[
    rule(
        &[],
        "oldSelf.hasValue() || size(self.metadata.name) <= 45",
        "metadata.name is too long: at most 45 characters are allowed, because pod labels contain it",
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
    // `bootstrap` can change until a cluster is recorded, so that volumes can still be adopted.
    // A pending restore can be corrected. Later, `restore` only prepares the manifest for the next
    // disaster, so a change that looks like a request to restore this cluster is rejected.
    rule(
        &[],
        "!has(self.spec.bootstrap) || !has(self.status) || !has(self.status.clusterUUID) || (has(oldSelf.spec.bootstrap) && self.spec.bootstrap == oldSelf.spec.bootstrap) || (has(self.spec.bootstrap.switch) && has(self.status.switch)) || (has(self.spec.bootstrap.restore) && has(self.status.bootstrap) && (self.status.bootstrap.state == 'Pending' ? has(self.status.bootstrap.fromBackup) : self.status.bootstrap.state == 'Done' && !has(self.spec.bootstrap.restore.at) && !has(self.spec.bootstrap.restore.timeline) && !self.spec.bootstrap.restore.follow && (has(self.status.bootstrap.fromBackup) || self.spec.bootstrap.restore.ifEmpty == 'New')))",
        "bootstrap cannot be changed once the cluster exists; to restore a backup, create another KvCluster",
    ),
    rule(
        &[],
        "!has(oldSelf.spec.bootstrap) || !has(oldSelf.spec.bootstrap.switch) || (has(self.spec.bootstrap) && has(self.spec.bootstrap.switch)) || !has(self.status) || !has(self.status.clusterUUID) || !has(self.status.switch) || self.status.switch.stage in ['Active','Done']",
        super::SWITCH_UNFINISHED,
    ),
    rule(
        &["spec"],
        "has(self.clusterDomain) == has(oldSelf.clusterDomain) && (!has(self.clusterDomain) || self.clusterDomain == oldSelf.clusterDomain)",
        "clusterDomain is immutable",
    ),
    rule(
        &["spec", "bootstrap"],
        "[has(self.new), has(self.restore), has(self.adopt), has(self.switch)].filter(x, x).size() == 1",
        "set exactly one of new, adopt, restore, switch",
    ),
    rule(
        &["spec", "storage"],
        "has(self.accessMode) == has(oldSelf.accessMode) && (!has(self.accessMode) || self.accessMode == oldSelf.accessMode)",
        "accessMode cannot be changed; if no volume was provisioned, delete the KvCluster and create it again",
    ),
    rule(
        &["spec", "storage", "size"],
        "self.matches('^[0-9.]+([KMGTP]i|[kMGTP])?$') && isQuantity(self) && quantity(self).compareTo(quantity('64Mi')) >= 0",
        "must be a size of at least 64Mi, with a Kubernetes unit such as Gi or G",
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
        "rootSecretName is required when auth is enabled",
    ),
    rule(
        &["spec"],
        "!has(self.clientSecrets) || size(self.clientSecrets) == 0 || self.tls.client.mode == 'OperatorManaged'",
        "clientSecrets needs tls.client.mode OperatorManaged",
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
        "!self.exists(v, has(v.mountPath) && v.mountPath.matches('^/(var/lib|etc)/quorate(/|$)|/[.][.]?(/|$)'))",
        OWN_FOLDERS,
    ),
    rule(
        &["spec", "extraVolumes"],
        "self.all(v, has(v.mountPath) || !has(v.readOnly) || !v.readOnly)",
        "readOnly has no effect without mountPath",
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
        "too small; use 1048576 or more, or omit it to derive the quota from the volume size",
    ),
    rule(
        &["spec", "resources"],
        "!has(self.requests) || !has(self.limits) || ['cpu', 'memory', 'ephemeral-storage'].all(k, !(k in self.requests) || !(k in self.limits) || quantity(string(self.requests[k])).compareTo(quantity(string(self.limits[k]))) <= 0)",
        "a request exceeds its limit; raise the limit or lower the request",
    ),
    rule(&["spec", "podMetadata", "labels"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "podMetadata", "annotations"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "scheduling", "nodeSelector"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "service", "labels"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "service", "annotations"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "storage", "labels"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "storage", "annotations"], KEYS, KEYS_MESSAGE),
    rule(&["spec", "service", "labels"], LABELS, LABELS_MESSAGE),
    rule(&["spec", "storage", "labels"], LABELS, LABELS_MESSAGE),
    rule(
        &["spec", "resources"],
        "!has(self.limits) || !('memory' in self.limits) || string(self.limits['memory']) == '0' || !quantity(string(self.limits['memory'])).isLessThan(quantity('1Mi'))",
        "the memory limit is below 1Mi; write mebibytes as in 512Mi, because 512m is half a byte",
    ),
    rule(
        &["spec", "image"],
        "!self.repository.contains('@') && (has(self.digest) || !self.repository.matches(':[^/]*$'))",
        "repository must not contain a tag or a digest; use spec.image.tag or spec.image.digest",
    ),
    rule(
        &["spec", "autoCompaction"],
        "self.retention.matches(self.mode == 'Revision' ? '^([+]?[0-9]+)?$' : '^([+]?[0-9]+|([0-9.]+[a-zµ]+)*)$')",
        "retention must be a number with mode Revision, as in '1000', and a duration with mode Periodic, as in 1h",
    ),
    rule(
        &["spec", "repair", "learnerDeadline"],
        POSITIVE,
        POSITIVE_MESSAGE,
    ),
    rule(
        &["spec", "recovery", "minOutage"],
        POSITIVE,
        POSITIVE_MESSAGE,
    ),
    rule(
        &["spec", "update", "progressDeadline"],
        POSITIVE,
        POSITIVE_MESSAGE,
    ),
    rule(&["spec", "tls", "peer"], LIFETIME, LIFETIME_MESSAGE),
    rule(&["spec", "tls", "client"], LIFETIME, LIFETIME_MESSAGE),
    rule(
        &["spec", "tls", "client"],
        "!has(self.extraNames) || size(self.extraNames) == 0 || self.mode in ['OperatorManaged', 'CertManager']",
        "extraNames needs mode OperatorManaged or CertManager",
    ),
    rule(
        &["spec", "tls", "client", "extraNames"],
        "self.all(n, isIP(n) || n.matches('^([*][.])?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?[.])*[a-z]([-a-z0-9]{0,61}[a-z0-9])?$'))",
        "each entry must be an IP address or a lower-case DNS name, without a scheme or a port",
    ),
    rule(
        &["spec"],
        "!has(self.tls.client.authoritySecretName) || (self.tls.client.mode == 'OperatorManaged' && self.tls.client.clientAuth != 'None' && has(self.auth) && self.auth.enabled)",
        "tls.client.authoritySecretName needs mode OperatorManaged, a clientAuth other than None, and auth.enabled",
    ),
    rule(
        &["spec"],
        "!has(self.tls.client.authoritySecretName) || !has(self.clientSecrets) || self.clientSecrets.all(s, s.format != 'Kamaji')",
        "the format Kamaji contains the key of the CA, so it cannot be used with tls.client.authoritySecretName",
    ),
    rule(
        &["spec", "service"],
        "!has(self.nodePort) || self.type != 'ClusterIP'",
        "nodePort needs type NodePort or LoadBalancer",
    ),
    rule(
        &["spec", "service"],
        "!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || self.type == 'LoadBalancer'",
        "loadBalancerSourceRanges needs type LoadBalancer",
    ),
    rule(
        &["spec", "service", "loadBalancerSourceRanges"],
        "self.all(r, isCIDR(r))",
        "each entry must be an address range, as in 10.0.0.0/8",
    ),
    rule(
        &["spec", "networkPolicy"],
        "self.enabled || !has(self.egress) || size(self.egress) == 0",
        "egress needs enabled to be true",
    ),
    rule(
        &["spec", "auth"],
        "(!has(self.users) || self.users.all(u, u.name != 'root')) && (!has(self.roles) || self.roles.all(r, r.name != 'root'))",
        "the user and the role root are built in; remove them",
    ),
    rule(
        &["spec", "auth"],
        "!has(self.users) || self.users.all(u, !has(u.roles) || u.roles.all(n, n == 'root' || (has(self.roles) && self.roles.exists(r, r.name == n))))",
        "a user has a role that is not declared; add it to spec.auth.roles",
    ),
    rule(
        &["spec", "auth", "roles"],
        "self.all(r, !has(r.permissions) || r.permissions.all(p, has(p.key) != has(p.prefix)))",
        "each permission needs exactly one of key, prefix",
    ),
];

/// The error for a mount path that would hide a member's data, settings or certificates.
pub const OWN_FOLDERS: &str =
    "must be a normalized path outside /var/lib/quorate and /etc/quorate; mount it elsewhere";
/// The error for enabling client TLS in one step. It describes the safe procedure.
pub const TLS_ON: &str = "clients without TLS would be cut off; set plaintext to Allowed in the same change, move the clients when TLSReady is True, then set plaintext to Refused";
/// The error for disabling client TLS in one step. It describes the safe procedure.
pub const TLS_OFF: &str = "clients with TLS would be cut off; set plaintext to Allowed first, move the clients when Ready is True, then set mode to Disabled";
const HAS_SECRET: &str = "self.mode != 'Secret' || has(self.secretName)";
const HAS_SECRET_MESSAGE: &str = "secretName is required with mode Secret";
const HAS_ISSUER: &str = "self.mode != 'CertManager' || has(self.issuerRef)";
const HAS_ISSUER_MESSAGE: &str = "issuerRef is required with mode CertManager";
const USED: &str = "self.mode != 'OperatorManaged' || !(has(self.secretName) || has(self.caSecretName) || has(self.issuerRef))";
const USED_MESSAGE: &str =
    "secretName and caSecretName need mode Secret or CertManager, issuerRef needs mode CertManager";

/// Lists that server-side apply merges by a key.
pub(super) const LIST_MAPS: &[(&[&str], &str)] = &[
    (&["spec", "auth", "roles"], "name"),
    (&["spec", "auth", "users"], "name"),
    (&["spec", "clientSecrets"], "name"),
    (&["spec", "initContainers"], "name"),
    (&["spec", "sidecars"], "name"),
    (&["status", "members"], "ordinal"),
    (&["status", "conditions"], "type"),
];
