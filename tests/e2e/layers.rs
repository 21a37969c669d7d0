//! No module of a crate imports a higher layer. Test code is exempt.
//!
//! The documentation of each crate's root file lists its top-level modules in a paragraph that starts with
//! "Layers, lowest first:". The features of `roo` are layers too, in the order of `features::ALL`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const ROOTS: [&str; 8] = [
    "roo/src/lib.rs",
    "roo-acme/src/lib.rs",
    "roo-discovery/src/lib.rs",
    "roo-docker/src/lib.rs",
    "roo-import/src/lib.rs",
    "roo-kv/src/lib.rs",
    "roo-proxy/src/lib.rs",
    "roo-util/src/lib.rs",
];
const LAYERS_MAX: usize = 18;
/// The files outside `features/` that may name any feature. With `features/mod.rs`, the table of store keys and the
/// tags of the OpenAPI document, a feature has lines in five shared files.
const WIRING: [&str; 2] = ["app/node/start.rs", "app/cli/mod.rs"];
/// The features that the rest of `app/` is built on: the agent, `roo dev`, the proxy's events and the handover.
const USED_BY_APP: [&str; 5] = ["routes", "certs", "settings", "discovery", "cluster"];

#[test]
fn no_module_imports_a_higher_layer() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let errors: Vec<String> = ROOTS.iter().flat_map(|root| violations(&repository.join(root))).collect();
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn the_architecture_page_lists_the_layers_of_each_crate() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = read(&repository.join("ARCHITECTURE.md"));
    for root in ROOTS {
        let cell = format!("| {} |", layers(&read(&repository.join(root))).join(", "));
        assert!(page.contains(&cell), "ARCHITECTURE.md lacks the layers of {root}: {cell}");
    }
}

#[test]
fn a_feature_is_imported_only_by_later_features_and_by_the_wiring() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../roo/src");
    let list = product_code(&read(&source.join("features/mod.rs")));
    let order: Vec<&str> = list.lines().filter_map(|line| line.trim().strip_suffix("::FEATURE,")).collect();
    let mut errors = Vec::new();
    for file in files(&source).iter().filter(|file| !is_test(file)) {
        let path = file.strip_prefix(&source).ok().and_then(Path::to_str).expect("found below it");
        let module: Vec<&str> = path.split('/').filter(|part| *part != "mod.rs").collect();
        let allowed = match module[..] {
            ["features", own, ..] => {
                let position = order.iter().position(|name| *name == own);
                &order[..=position.unwrap_or_else(|| panic!("`{own}` is not in features::ALL"))]
            }
            _ if WIRING.contains(&path) => &order[..],
            ["app" | "lib.rs", ..] => &USED_BY_APP[..],
            _ => &[],
        };
        for name in feature_names(&read(file), &module) {
            if order.contains(&name.as_str()) && !allowed.contains(&name.as_str()) {
                errors.push(format!("{path}: imports the feature `{name}`"));
            }
        }
    }
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn the_api_server_and_the_client_name_no_path_of_a_feature() {
    // The API's prefix, and the two paths by which the client learns whether it needs a token.
    const SHARED: [&str; 3] = ["/roo/v1/", "/livez", "/roo/v1/session"];
    const ROOTS: [&str; 5] = ["/roo/", "/v1/", "/debug", "/metrics", "/livez"];
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../roo/src");
    let mut errors = Vec::new();
    for file in ["api", "cli"].iter().flat_map(|layer| files(&source.join(layer))).filter(|file| !is_test(file)) {
        let code = product_code(&read(&file));
        let paths = code.split('"').filter(|text| ROOTS.iter().any(|root| text.starts_with(root)));
        errors.extend(paths.filter(|path| !SHARED.contains(path)).map(|path| format!("{}: {path}", file.display())));
    }
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn every_form_of_import_of_a_feature_is_found() {
    let code = "use crate::features::{a::X, b};\nuse crate::{features::c, y};\nuse super::super::d;\nuse super::own;";
    assert_eq!(feature_names(code, &["features", "e", "api.rs"]), ["a", "b", "c", "d"]);
}

#[test]
fn every_form_of_import_is_found() {
    let code = "use crate::{a::{X, Y}, b, Z as W};\nfn f() { super::super::c::g(); super::sibling(); crate::d::h() }\n\
                // crate::comment\npub(crate) fn i() {}\n#[cfg(test)]\nmod tests {\n use crate::e; }";
    assert_eq!(root_names(code, 2), ["a", "b", "Z", "c", "d"]);
}

fn violations(root: &Path) -> Vec<String> {
    let (source, directory) = (read(root), root.parent().expect("a file has a directory"));
    let layers = layers(&source);
    let exports = reexports(&source);
    let mut errors = Vec::new();
    if layers.len() > LAYERS_MAX {
        errors.push(format!("{}: {} top-level modules; group some in a folder", root.display(), layers.len()));
    }
    for file in files(directory).iter().filter(|file| *file != root && !file.ends_with("src/main.rs") && !is_test(file))
    {
        let path = file.strip_prefix(directory).expect("found below it").with_extension("");
        let module: Vec<&str> = path.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod").collect();
        let Some(own) = layers.iter().position(|layer| layer == module[0]) else {
            errors.push(format!("{}: `{}` is not listed under \"Layers, lowest first:\"", root.display(), module[0]));
            continue;
        };
        for name in root_names(&read(file), module.len()) {
            let target = exports.get(&name).unwrap_or(&name);
            if layers[own + 1..].contains(target) {
                errors.push(format!("{}: imports `crate::{name}` from the higher layer `{target}`", file.display()));
            }
        }
    }
    errors.dedup();
    errors
}

fn layers(root: &str) -> Vec<String> {
    let list = root.split_once("Layers, lowest first:").map_or("", |(_, rest)| rest);
    let paragraph: String = list.lines().take_while(|line| !["//!", ""].contains(&line.trim())).collect();
    paragraph.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Maps each name that the root file imports or exports to its top-level module.
fn reexports(root: &str) -> BTreeMap<String, String> {
    let code = product_code(root);
    let statements = code.split(';').filter_map(|statement| Some(statement.split_once("use ")?.1));
    let mut exports = BTreeMap::new();
    for statement in statements {
        let mut words = statement.split(|c| !is_word(c)).filter(|word| !["", "crate", "self"].contains(word));
        let module = words.next().unwrap_or_default();
        let items = statement.split([',', '}']).filter_map(|item| item.trim().rsplit(|c| !is_word(c)).next());
        exports.extend(items.filter(|item| !item.is_empty()).map(|item| (item.to_owned(), module.to_owned())));
    }
    exports
}

/// The first segments of all paths that start at the crate root, in a module that lies `depth` levels below it.
fn root_names(source: &str, depth: usize) -> Vec<String> {
    let code = product_code(source).replace(&"super::".repeat(depth), "crate::");
    code.split("crate::").skip(1).flat_map(first_segments).collect()
}

/// The first segments of all paths below `features`, in the source of `module`.
fn feature_names(source: &str, module: &[&str]) -> Vec<String> {
    let mut code = product_code(source);
    if let ["features", _, ..] = module {
        code = code.replace(&"super::".repeat(module.len() - 1), "features::");
    }
    code.split("features::").skip(1).flat_map(first_segments).collect()
}

fn first_segments(path: &str) -> Vec<String> {
    let word = |text: &str| text.trim_start().chars().take_while(|c| is_word(*c)).collect::<String>();
    let Some(group) = path.strip_prefix('{') else { return vec![word(path)] };
    let (mut names, mut nesting) = (vec![word(group)], 0);
    for (at, c) in group.char_indices() {
        match c {
            '{' => nesting += 1,
            '}' if nesting == 0 => break,
            '}' => nesting -= 1,
            ',' if nesting == 0 => names.push(word(&group[at + 1..])),
            _ => {}
        }
    }
    names
}

/// The source without comment lines and without the test module at its end.
fn product_code(source: &str) -> String {
    let lines: Vec<&str> = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let is_test_module =
        |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].contains("mod ") && pair[1].ends_with('{');
    lines[..lines.windows(2).position(is_test_module).unwrap_or(lines.len())].join("\n")
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn is_test(file: &Path) -> bool {
    file.to_str().is_some_and(|name| name.ends_with("_test.rs") || name.ends_with("/tests.rs"))
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a source directory").map(|entry| entry.expect("an entry").path());
    let all = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] });
    all.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).expect("a source file")
}
