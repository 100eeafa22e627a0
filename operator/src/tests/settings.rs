//! A stub settings validator for tests. It accepts everything except the word `refused`.

use std::collections::BTreeMap;

/// Replaces the settings check that the binary provides.
pub fn member_settings(settings: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let refused = settings.iter().find(|(_, value)| *value == "refused");
    match refused {
        Some((name, _)) => Err(format!("--{name}=refused is not allowed")),
        None => Ok(Vec::new()),
    }
}
