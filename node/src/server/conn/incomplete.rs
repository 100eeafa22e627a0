//! Charges a request to its client if it ends before the service has seen it.

use super::connection::Connection;
use futures_util::FutureExt;
use http::HeaderMap;

/// A request that is still arriving. Dropping it counts the request as incomplete.
pub struct Incomplete<'a> {
    pub connection: &'a Connection,
    pub headers: &'a HeaderMap,
}

impl Incomplete<'_> {
    /// Leaves the counting to the service, because the request has arrived.
    pub fn complete(self) {
        std::mem::forget(self);
    }
}

impl Drop for Incomplete<'_> {
    fn drop(&mut self) {
        // Only a token that this member does not know yet would make the lookup wait.
        let user = self.connection.client_of(self.headers).now_or_never();
        user.as_deref()
            .unwrap_or(&self.connection.client)
            .count_incomplete();
    }
}
