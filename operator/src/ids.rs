//! Distinct types for IDs and names, so that they cannot be confused.
//!
//! The operator defines its own `MemberId`, because it reaches members only through the API and
//! must not depend on the consensus crate.
//!
//! Must not know: clusters, plans, platforms.

use std::fmt;
use std::str::FromStr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An ordinal in the StatefulSet, counted from 0. Successive members can have the same ordinal.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct Slot(pub u32);

impl Slot {
    /// Returns the replica count that a StatefulSet needs in order to include this ordinal.
    pub fn count(self) -> u32 {
        self.0.saturating_add(1)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The ID of a member. It is never zero and never reused.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct MemberId(pub u64);

impl MemberId {
    /// The form used in status and files: sixteen hexadecimal digits, because JSON numbers lose
    /// precision above 2^53.
    pub fn to_hex(self) -> String {
        format!("{:016x}", self.0)
    }
}

/// The short form used in messages: `2f`.
impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct IdError {
    pub text: String,
    /// The expected kind of value, with its article: "a cluster UUID".
    pub expected: &'static str,
}

/// Parses a number of at most sixteen hexadecimal digits.
fn from_hex(text: &str, expected: &'static str) -> Result<u64, IdError> {
    // `from_str_radix` alone would accept a sign.
    let digits = text.len() <= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u64::from_str_radix(text, 16).ok().filter(|_| digits);
    number.ok_or_else(|| IdError {
        text: text.to_owned(),
        expected,
    })
}

impl FromStr for MemberId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<MemberId, IdError> {
        let expected = "a member ID (1 to 16 hexadecimal digits, not zero)";
        match from_hex(text, expected)? {
            0 => Err(IdError {
                text: text.to_owned(),
                expected,
            }),
            id => Ok(MemberId(id)),
        }
    }
}

/// The cluster ID that etcd clients see.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterId(pub u64);

impl FromStr for ClusterId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<ClusterId, IdError> {
        from_hex(text, "a cluster ID (1 to 16 hexadecimal digits)").map(ClusterId)
    }
}

/// Implements the string conversions that [`Serialize`] and [`Deserialize`] use for an ID.
macro_rules! written {
    ($name:ident, $text:expr) => {
        impl TryFrom<String> for $name {
            type Error = IdError;

            fn try_from(text: String) -> Result<$name, IdError> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> String {
                $text(id)
            }
        }
    };
}

written!(MemberId, MemberId::to_hex);
written!(ClusterId, |id: ClusterId| format!("{:016x}", id.0));
written!(ClusterUuid, |id: ClusterUuid| id.to_string());

/// The UUID of a cluster. It is chosen once, and checked on every peer and admin call.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterUuid(pub uuid::Uuid);

impl fmt::Display for ClusterUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl FromStr for ClusterUuid {
    type Err = IdError;

    fn from_str(text: &str) -> Result<ClusterUuid, IdError> {
        uuid::Uuid::try_parse(text)
            .map(ClusterUuid)
            .map_err(|_| IdError {
                text: text.to_owned(),
                expected: "a cluster UUID",
            })
    }
}

/// Defines a UID type. A UID identifies one instance of a resource, so that a recreated resource
/// with the same name is never mistaken for it.
macro_rules! uid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
        )]
        #[serde(transparent)]
        pub struct $name(pub String);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> $name {
                $name(text.to_owned())
            }
        }
    };
}

uid!(
    /// The UID of a `KvCluster` object. A recreated object with the same name has a different one.
    ObjectUid
);
uid!(
    /// Identifies one instance of a pod (by its UID) or of a process (by its PID and start time).
    SlotUid
);
uid!(
    /// Identifies one instance of a volume, by the PVC's UID or the directory's ID.
    VolumeUid
);
uid!(
    /// The ID that a node assigns to its data directory when it first opens it.
    DirectoryId
);

/// Milliseconds since the Unix epoch. The planner receives it and never reads a clock. It is
/// serialized like any Kubernetes time: RFC 3339 in UTC, to the second.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(from = "Time", into = "Time")]
pub struct UnixMs(pub i64);

impl From<&Time> for UnixMs {
    fn from(time: &Time) -> UnixMs {
        UnixMs(time.0.as_millisecond())
    }
}

impl From<Time> for UnixMs {
    fn from(time: Time) -> UnixMs {
        UnixMs::from(&time)
    }
}

impl From<UnixMs> for Time {
    fn from(at: UnixMs) -> Time {
        Time(Timestamp::from_millisecond(at.0).unwrap_or(Timestamp::MAX))
    }
}

impl UnixMs {
    pub fn plus(self, ms: i64) -> UnixMs {
        UnixMs(self.0.saturating_add(ms))
    }

    /// Returns the time as the status stores it, so that it can be compared with a stored one.
    pub fn floor_to_second(self) -> UnixMs {
        UnixMs(self.0 - self.0.rem_euclid(1_000))
    }
}

impl fmt::Display for UnixMs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Time::from(self.floor_to_second()).0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_id_survives_a_round_trip_through_hexadecimal() {
        for id in [1, 0x2f, u64::MAX, 1 << 53] {
            assert_eq!(MemberId(id).to_hex().parse(), Ok(MemberId(id)));
        }
    }

    #[test]
    fn malformed_member_id_is_refused() {
        for text in ["", "0", "+1", "-1", "xyz", "00000000000000001", "1 "] {
            assert!(text.parse::<MemberId>().is_err(), "{text:?} was accepted");
        }
    }
}
