//! Operator-managed certificates: their names, issuance and rotation.
//!
//! `names` lists the subjects, `issue` generates keys and signatures, `rotation` chooses the next
//! step, `request` parses manual rotation requests, and `view` holds the observed state and its
//! messages. The platform reads the facts, calls [`next`], applies the one step that it returns,
//! and repeats. After a crash, rotation resumes from the state of the Secrets and the members.
//!
//! There are two CAs. One signs the certificates for the peer and admin ports (`Use::Peer`), and
//! the other those for the client port (`Use::Client`). A certificate from one is never accepted in
//! place of a certificate from the other. Only `issue` generates keys.
//!
//! Must not know: Kubernetes, files, the clock (the time is an argument).

mod issue;
mod names;
mod pool;
mod request;
mod rotation;
mod sec1;
mod view;

pub use issue::{Authority, IssueError, Issued};
pub use names::{ClusterNames, Holder, Use};
pub use pool::{Authorities, common_signer, last_word};
pub use request::Asked;
pub use rotation::*;
pub use sec1::sec1_pem;
pub use view::*;
