//! The table of `docs/reference/configuration.md`.

use super::setting::{Fallback, SETTINGS, Setting, Storage};

/// All settings as a Markdown table.
pub(crate) fn markdown() -> String {
    let header =
        "| flag | environment | file key | default | stored | meaning |\n|---|---|---|---|---|---|\n".to_owned();
    std::iter::once(header).chain(SETTINGS.iter().map(row)).collect()
}

fn row(setting: &Setting) -> String {
    let value = if setting.switch { String::new() } else { format!(" {}", setting.value) };
    let variables = setting.variables().join("`, `");
    let mut keys = vec![setting.file_key()];
    keys.extend((!setting.original.is_empty()).then(|| setting.original.join(".")));
    let default = match setting.default {
        Fallback::Value(text) | Fallback::Derived(text) => text,
        Fallback::None => "none",
    };
    let in_dev = setting.dev_default.map(|value| format!("; `roo dev` {value}")).unwrap_or_default();
    let stored = match setting.storage {
        Storage::Local => "",
        Storage::Stored | Storage::Labels => "yes",
        Storage::StoredUnless(_) => "unless a path",
    };
    let link = setting.page.map(|page| format!(" ([more]({page}))")).unwrap_or_default();
    let (name, keys, help) = (setting.name, keys.join("`, `"), setting.help.replace('*', "\\*"));
    format!("| `--{name}{value}` | `{variables}` | `{keys}` | {default}{in_dev} | {stored} | {help}{link} |\n")
}
