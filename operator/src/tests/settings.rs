//! A stub settings validator for tests. It accepts everything except the word `refused`.

use std::collections::BTreeMap;

/// Replaces the settings check that the binary provides.
pub fn member_settings(
    args: &[String],
    env: &BTreeMap<String, String>,
) -> Result<Vec<String>, String> {
    let variables = env.iter().map(|(name, value)| format!("{name}={value}"));
    let mut settings = args.iter().cloned().chain(variables);
    match settings.find(|setting| setting.ends_with("=refused")) {
        Some(setting) => Err(format!("{setting} is not allowed")),
        None => Ok(Vec::new()),
    }
}
