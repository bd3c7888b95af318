//! Gives the nodes that run as processes the long timeouts of [`NodeConfig::for_test`].

use chainfire::config::NodeConfig;
use toml::{Table, Value};

/// Adds the long timeouts to the text of a configuration file.
///
/// The timeouts of a section limit each other, so a section that sets one of them gets none. Text
/// that is not TOML stays as it is.
pub fn patient_settings(settings: &str) -> String {
    let Ok(mut file) = settings.parse::<Table>() else { return settings.to_owned() };
    for (name, timeouts) in long_timeouts() {
        let section = file.entry(name).or_insert_with(|| Table::new().into());
        if let Value::Table(section) = section
            && timeouts.keys().all(|key| !section.contains_key(key))
        {
            section.extend(timeouts);
        }
    }
    file.to_string()
}

/// Returns the settings in which a test's node differs from the default, for each section that has
/// timeouts.
fn long_timeouts() -> [(&'static str, Table); 3] {
    let long = Table::try_from(NodeConfig::for_test("")).expect("serializable");
    let default = Table::try_from(NodeConfig::default()).expect("serializable");
    ["raft", "limits", "http"].map(|name| {
        let mut section = long[name].as_table().expect("a section").clone();
        section.retain(|key, value| default[name][key] != *value);
        (name, section)
    })
}
