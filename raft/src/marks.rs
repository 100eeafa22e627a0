//! Coverage probes on rare branches. The simulator counts how many runs reach each one.
//!
//! Without the `marks` feature, they compile to nothing. No decision depends on them.

/// Marks a branch that simulation must reach, or a condition that must sometimes hold.
#[macro_export]
macro_rules! mark {
    ($name:literal) => {
        $crate::mark!($name, true)
    };
    ($name:literal, $holds:expr) => {
        if $crate::marks::ARE_COUNTED && $holds {
            $crate::marks::reach($name);
        }
    };
}

/// Whether coverage probes are recorded, which requires the `marks` feature.
pub const ARE_COUNTED: bool = cfg!(feature = "marks");

/// Does nothing, because the `marks` feature is disabled.
#[cfg(not(feature = "marks"))]
pub fn reach(_: &'static str) {}

#[cfg(feature = "marks")]
pub use counted::{reach, take};

#[cfg(feature = "marks")]
mod counted {
    extern crate std;

    use alloc::collections::BTreeSet;
    use core::cell::RefCell;

    std::thread_local! {
        static REACHED: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
    }

    /// Records that the current thread has reached the coverage probe `name`.
    pub fn reach(name: &'static str) {
        REACHED.with_borrow_mut(|reached| reached.insert(name));
    }

    /// Returns the coverage probes that this thread has reached since the last call.
    pub fn take() -> BTreeSet<&'static str> {
        REACHED.take()
    }
}
