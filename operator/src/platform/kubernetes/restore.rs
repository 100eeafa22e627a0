//! Reads the Secrets of `spec.bootstrap.restore`, and prepares the request for the first pod.

use kube::ResourceExt as _;

use super::Error;
use super::platform::Kubernetes;
use crate::crd::KvCluster;
use crate::observed::{RestoreSource, Seen};
use crate::platform::restore::{Source, wanted};
use crate::record::Record;

impl Kubernetes {
    pub(super) async fn read_restore(
        &mut self,
        cluster: &KvCluster,
        record: &Record,
    ) -> RestoreSource {
        let Some(spec) = wanted(cluster, record) else {
            return RestoreSource::Unused;
        };
        let unknown = |why: String| RestoreSource::Digest(Seen::Unknown(why));
        let secrets = self
            .read_existing(spec.access.secret_names().collect())
            .await;
        match (secrets, &mut self.members) {
            (Ok(secrets), Some(members)) => {
                let salt = cluster.uid().unwrap_or_default();
                members.prepare_restore(Source::new(spec, &secrets, &salt))
            }
            (Ok(_), None) => unknown("the pods could not be read".to_owned()),
            (Err(error @ Error::Forbidden(_)), _) => {
                RestoreSource::SecretMissing(format!("{error}."))
            }
            (Err(error), _) => unknown(error.to_string()),
        }
    }
}
