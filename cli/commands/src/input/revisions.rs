//! Asks for consent before a command gives a cluster the long revisions of other data.

use clap::Args;
use quorate_api::revisions::becomes_long;

use crate::failure::Failure;

#[derive(Args, Clone, Copy, Debug)]
pub struct LongRevisions {
    /// Let the target take over a revision of more than 14 digits, which version 0.2.0 has chosen.
    #[arg(long)]
    pub allow_long_revisions: bool,
}

impl LongRevisions {
    /// Fails without consent if a target at `current` would have to start at a long revision.
    pub fn check(self, current: i64, first: i64) -> Result<(), Failure> {
        if self.allow_long_revisions || !becomes_long(current, first) {
            return Ok(());
        }
        Err(Failure::refused(
            "the source's revision has more than 14 digits, and the target would keep such \
             revisions for good. Clients that use lua-cjson, such as APISIX, then miss events.\n\
             To continue anyway, add --allow-long-revisions.",
        ))
    }
}
