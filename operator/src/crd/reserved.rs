//! CEL rules that are built from the lists of names that the operator reserves.
//!
//! `validate` reads the same lists, so the API server and `operator check` cannot disagree on them.

use super::{
    CONFIG_WITH_FIELD, GIVEN_FLAGS, MEMBER_CONTAINER, OWN_SECRETS, RESERVED_CONFIG,
    RESERVED_LABELS, RESERVED_PREFIX, RESERVED_VOLUMES,
};

/// A rule, and the path of the schema node that it applies to.
pub(super) struct BuiltRule {
    pub path: &'static [&'static str],
    pub rule: String,
    pub message: String,
}

fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let quoted = names.into_iter().map(|name| format!("'{name}'"));
    format!("[{}]", Vec::from_iter(quoted).join(","))
}

pub(super) fn rules() -> Vec<BuiltRule> {
    let mut rules = metadata();
    rules.extend(flags());
    let secrets = list(OWN_SECRETS);
    rules.extend([
        BuiltRule {
            path: &["spec", "extraVolumes"],
            rule: format!(
                "self.all(v, !(v.volume.name in {}) && self.exists_one(w, w.volume.name == \
                 v.volume.name))",
                list(RESERVED_VOLUMES)
            ),
            message: format!(
                "each volume needs a unique name other than {}",
                RESERVED_VOLUMES.join(", ")
            ),
        },
        BuiltRule {
            path: &["spec"],
            rule: format!(
                "(!has(self.sidecars) || self.sidecars.all(c, c.name != '{MEMBER_CONTAINER}')) && \
                 (!has(self.initContainers) || self.initContainers.all(c, c.name != \
                 '{MEMBER_CONTAINER}' && (!has(self.sidecars) || self.sidecars.all(s, s.name != \
                 c.name))))"
            ),
            message: format!(
                "each init container and sidecar needs a unique name other than {MEMBER_CONTAINER}"
            ),
        },
        BuiltRule {
            path: &[],
            rule: format!(
                "oldSelf.hasValue() || !has(self.spec.clientSecrets) || \
                 self.spec.clientSecrets.all(s, s.format == 'ClusterAPI' || {secrets}.all(own, \
                 !s.name.endsWith('-' + own) || s.name.substring(0, size(s.name) - size(own) - 1) \
                 != self.metadata.name))"
            ),
            message:
                "spec.clientSecrets names one of the operator's own Secrets; choose another name"
                    .to_owned(),
        },
    ]);
    rules
}

fn metadata() -> Vec<BuiltRule> {
    let labels: [&[&str]; 3] = [
        &["spec", "podMetadata", "labels"],
        &["spec", "service", "labels"],
        &["spec", "storage", "labels"],
    ];
    let annotations: [&[&str]; 2] = [
        &["spec", "podMetadata", "annotations"],
        &["spec", "storage", "annotations"],
    ];
    let prefix = format!("!k.startsWith('{RESERVED_PREFIX}')");
    let labels = labels.map(|path| BuiltRule {
        path,
        rule: format!("self.all(k, {prefix} && !(k in {}))", list(RESERVED_LABELS)),
        message: format!(
            "the operator reserves the prefix {RESERVED_PREFIX} and the labels {}",
            RESERVED_LABELS.join(", ")
        ),
    });
    let annotations = annotations.map(|path| BuiltRule {
        path,
        rule: format!("self.all(k, {prefix})"),
        message: format!("the operator reserves the prefix {RESERVED_PREFIX}"),
    });
    labels.into_iter().chain(annotations).collect()
}

fn flags() -> [BuiltRule; 3] {
    let with_field = CONFIG_WITH_FIELD.map(|(flag, _)| flag);
    let in_config = |flags: &[&str]| {
        let flags = flags.join("|");
        format!("!self.exists(k, k.matches('^(experimental-)?({flags})$'))")
    };
    let flags = [&RESERVED_CONFIG[..], &with_field, &GIVEN_FLAGS].concat();
    let variables = flags.join("|").to_uppercase().replace('-', "_");
    [
        BuiltRule {
            path: &["spec", "config"],
            rule: in_config(&RESERVED_CONFIG),
            message: "contains a flag that is set by the operator; remove it".to_owned(),
        },
        BuiltRule {
            path: &["spec", "config"],
            rule: in_config(&with_field),
            message: "use spec.autoCompaction, spec.quotaBackendBytes, spec.console or \
                      spec.backup"
                .to_owned(),
        },
        BuiltRule {
            path: &["spec", "env"],
            rule: format!(
                "!self.exists(v, v.name.matches('^(POD_NAME$|QUORATE_|ETCD_(EXPERIMENTAL_)?({variables})$)'))"
            ),
            message:
                "the operator reserves POD_NAME, the prefix QUORATE_, and the ETCD_ variables of \
                      the flags that it sets"
                    .to_owned(),
        },
    ]
}
