//! Counts calls in the `grpc_server_*` metrics, whether they come over gRPC, the gateway or plain
//! HTTP.

use crate::service::{Code, Status, errors};
use futures_util::stream::{self, BoxStream, StreamExt};
use prometheus::HistogramTimer;
use quorate_api::routes;
use quorate_member::metrics::MethodMetrics;
use std::ops::Deref;
use std::sync::Arc;

/// A call in progress. If it is dropped without a result, it counts as canceled, because dashboards
/// take the difference between started and handled calls as the number of open streams.
pub struct Counted<C: Deref<Target = MethodMetrics>> {
    counters: C,
    code: Code,
    _timer: Option<HistogramTimer>,
}

impl<C: Deref<Target = MethodMetrics>> Counted<C> {
    pub fn start(counters: C) -> Self {
        counters.started.inc();
        Self {
            _timer: counters.handling.as_ref().map(|it| it.start_timer()),
            counters,
            code: Code::Cancelled,
        }
    }

    pub fn end(mut self, code: Code) {
        self.code = code;
    }

    pub fn fail(self, status: &Status) {
        if errors::is_keyspace_rejection(status) || routes::redirect(&status.message).is_some() {
            self.counters.keyspace_rejections.inc();
        } else if *status == errors::TOO_MANY_REQUESTS {
            self.counters.overloaded.inc();
        }
        self.end(status.code);
    }

    pub fn settle<T>(self, result: Result<T, Status>) -> Result<T, Status> {
        match &result {
            Ok(_) => self.end(Code::Ok),
            Err(status) => self.fail(status),
        }
        result
    }
}

impl<C: Deref<Target = MethodMetrics>> Drop for Counted<C> {
    fn drop(&mut self) {
        self.counters.handled[self.code as usize].inc();
    }
}

impl Counted<Arc<MethodMetrics>> {
    /// Records the call's result when the stream ends or yields its first error.
    pub fn follow<T: Send + 'static>(
        self,
        items: BoxStream<'static, Result<T, Status>>,
    ) -> BoxStream<'static, Result<T, Status>> {
        let followed = stream::unfold((Some(self), items), |(counted, mut items)| async move {
            let counted = counted?;
            match items.next().await {
                Some(Ok(item)) => Some((Ok(item), (Some(counted), items))),
                last => {
                    let last = counted.settle(last.transpose()).transpose()?;
                    Some((last, (None, items)))
                }
            }
        });
        followed.fuse().boxed()
    }
}
