//! A simulated Kubernetes, and the operator as one of its clients: for the tests of this crate and
//! for the simulator. Not part of a release.

pub mod api;
pub mod controllers;

use std::pin::Pin;

pub use crate::plan::Requeue;
pub use crate::platform::io::Connection;
pub use crate::platform::io::simulated::{Io, install};
use crate::platform::kubernetes::Kubernetes;
use crate::reconcile::{Memory, reconcile};
use crate::validate::SettingsCheck;
use api::{Api, CLUSTER, NAMESPACE};

/// What one process of the operator holds for the cluster.
pub struct Operator {
    platform: Kubernetes,
    memory: Memory,
}

/// What a pass came to.
pub struct Pass {
    /// The step that it planned: its name, and all of it.
    pub step: Option<(&'static str, String)>,
    /// The error from the step or from the pass itself, or `None` if nothing failed.
    pub failure: Option<String>,
    /// How soon the operator wants to run the next pass.
    pub requeue: Requeue,
}

impl Operator {
    /// Needs a Tokio runtime, on which the client keeps its queue of calls.
    pub fn new(api: &Api, settings: SettingsCheck) -> Operator {
        Operator {
            platform: Kubernetes::new(api.client(), NAMESPACE, CLUSTER, None, settings),
            memory: Memory::default(),
        }
    }

    /// Boxed, so that the caller does not compile the whole pass again.
    pub fn pass(&mut self) -> Pin<Box<dyn Future<Output = Pass> + '_>> {
        Box::pin(async {
            match reconcile(&mut self.platform, &mut self.memory).await {
                Ok(Some(pass)) => Pass {
                    requeue: pass.requeue(),
                    step: pass
                        .plan
                        .and_then(|plan| plan.step)
                        .map(|step| (step.name(), format!("{step:?}"))),
                    failure: pass.failure.map(|error| error.to_string()),
                },
                unplanned => Pass {
                    step: None,
                    failure: unplanned.err().map(|error| error.to_string()),
                    requeue: Requeue::Soon,
                },
            }
        })
    }
}
