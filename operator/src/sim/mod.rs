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

/// The state that one operator process keeps for the cluster.
pub struct Operator {
    platform: Kubernetes,
    memory: Memory,
}

/// The result of one pass.
pub struct Pass {
    /// The name and the debug representation of the planned step, if there is one.
    pub step: Option<(&'static str, String)>,
    /// The error from the step or from the pass itself, or `None` if nothing failed.
    pub failure: Option<String>,
    /// How soon the operator wants to run the next pass.
    pub requeue: Requeue,
}

impl Operator {
    /// Creates an operator. Requires a Tokio runtime, which runs the client's request queue.
    pub fn new(api: &Api, settings: SettingsCheck) -> Operator {
        Operator {
            platform: Kubernetes::new(api.client(), NAMESPACE, CLUSTER, None, settings),
            memory: Memory::default(),
        }
    }

    /// Runs one pass. The future is boxed, so that the calling crate does not compile it again.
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
