//! Fuzz targets for our own parsers. `cargo xtask fuzz` runs them under libFuzzer.
//!
//! A target panics when an input violates an invariant. Such inputs are saved in `findings/`, with
//! the target's name as a prefix, and this crate's test replays them.

mod commands;
mod input_bytes;
mod recovery;
mod text_formats;
mod wire;

/// A function that checks one input.
pub type Target = fn(&[u8]);

/// Every target, with its name.
pub const TARGETS: [(&str, Target); 8] = [
    ("request", commands::requests),
    ("command", commands::encoded),
    ("peer", wire::peer_frames),
    ("wal", recovery::wal),
    ("history", recovery::history),
    ("snapshot", wire::snapshot_file),
    ("jwt", text_formats::jwt),
    ("txn", text_formats::txn),
];

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::sim::Tape;

    #[test]
    fn fuzz_targets_pass_on_saved_crash_inputs_and_random_bytes() {
        let findings = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/findings")).unwrap();
        for file in findings.map(Result::unwrap) {
            let name = file.file_name().into_string().unwrap();
            let target = TARGETS.iter().find(|(it, _)| name.starts_with(it));
            target.expect(&name).1(&std::fs::read(file.path()).unwrap());
        }
        let mut tape = Tape::new(1);
        for (_, target) in TARGETS {
            for len in 0..40 {
                target(&Vec::from_iter((0..3 * len).map(|_| tape.below(256) as u8)));
            }
        }
    }
}
