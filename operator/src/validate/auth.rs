//! Validates users, roles and client Secrets: names must be unique, and roles must be declared.

use std::collections::BTreeSet;

use super::Findings;
use crate::crd::{KvClusterSpec, OWN_SECRETS, TlsMode};

const ROOT: &str = "root";

pub(super) fn check(spec: &KvClusterSpec, found: &mut Findings) {
    let Some(auth) = &spec.auth else { return };
    if auth.enabled && auth.root_secret_name.is_none() {
        let problem = "is required when auth is enabled; name a Secret with the key `password`";
        found.refuse("spec.auth.rootSecretName", problem);
    }
    let users = auth.users.iter().flatten();
    let roles = auth.roles.iter().flatten();
    names("users", users.clone().map(|user| &*user.name), found);
    let declared = names("roles", roles.clone().map(|role| &*role.name), found);
    for (index, user) in users.enumerate() {
        for role in user
            .roles
            .iter()
            .filter(|role| !declared.contains(&***role))
        {
            let problem = format!("`{role}` is not declared; add it to spec.auth.roles");
            found.refuse(format!("spec.auth.users[{index}].roles"), problem);
        }
    }
    for (index, role) in roles.enumerate() {
        for (at, permission) in role.permissions.iter().enumerate() {
            if permission.key.is_some() == permission.prefix.is_some() {
                let path = format!("spec.auth.roles[{index}].permissions[{at}]");
                found.refuse(path, "set exactly one of key, prefix");
            }
        }
    }
    if auth.enabled && spec.tls.peer.mode == TlsMode::Disabled {
        found.warn(
            "spec.auth: without spec.tls.peer, the peer and admin ports require no \
             authentication, and passwords cross them unencrypted",
        );
    }
}

pub(super) fn check_client_secrets(cluster: &str, spec: &KvClusterSpec, found: &mut Findings) {
    if !spec.client_secrets.is_empty() && spec.tls.client.mode != TlsMode::OperatorManaged {
        let problem = "needs spec.tls.client.mode OperatorManaged; with other modes, create the \
            Secrets with your own issuer";
        found.refuse("spec.clientSecrets", problem);
    }
    let mut taken = BTreeSet::from(OWN_SECRETS.map(|it| format!("{cluster}-{it}")));
    for (index, secret) in spec.client_secrets.iter().enumerate() {
        for name in secret.secret_names() {
            if !taken.insert(name.clone()) {
                let problem =
                    format!("the operator already writes a Secret `{name}`; choose another name");
                found.refuse(format!("spec.clientSecrets[{index}].name"), problem);
            }
        }
    }
}

/// Rejects duplicate and reserved names in a list. Returns its names, plus `root`.
fn names<'a>(
    list: &str,
    all: impl Iterator<Item = &'a str>,
    found: &mut Findings,
) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::from([ROOT]);
    for (index, name) in all.enumerate().filter(|(_, name)| !names.insert(name)) {
        let problem = match name {
            ROOT => "`root` is built in; remove it".to_owned(),
            _ => format!("`{name}` appears twice; keep one"),
        };
        found.refuse(format!("spec.auth.{list}[{index}].name"), problem);
    }
    names
}
