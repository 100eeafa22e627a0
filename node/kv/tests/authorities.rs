//! Tests the record of trusted and dropped CAs.

use crate::large_delete::{apply, open, restart};
use quorate_base::codec::encoded;
use quorate_kv::Op;

#[test]
fn dropped_cas_survive_a_restart_in_the_documented_encoding() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path());
    let trust = |digest: &str| Op::TrustAuthorities(vec![digest.to_owned()]);
    assert_eq!(encoded(&trust("a")), b"\x0f\x01\x01a");
    apply(&mut store, trust("a"));
    apply(&mut store, trust("b"));
    let store = restart(store, directory.path());
    let row = [&[0; 16][..], b"\x01\x01b\x01\x01a"].concat();
    assert_eq!(encoded(&*store.reader().authorities()), row);
}
