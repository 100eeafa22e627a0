//! Links `nss.c` into a binary that contains glibc statically.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=nss.c");
    let has = |name: &str, word: &str| var(name).is_ok_and(|all| all.split(',').any(|w| w == word));
    if has("CARGO_CFG_TARGET_ENV", "gnu") && has("CARGO_CFG_TARGET_FEATURE", "crt-static") {
        // The linker is the C compiler, so it accepts a source file. That file comes after glibc
        // on the command line, so the function that it calls must be requested explicitly.
        let source = var("CARGO_MANIFEST_DIR").expect("cargo sets it") + "/nss.c";
        for argument in [&source, "-Wl,--undefined=__nss_configure_lookup"] {
            println!("cargo::rustc-link-arg-bins={argument}");
        }
    }
}
