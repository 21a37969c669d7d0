use std::collections::BTreeSet;

use super::*;

fn words(line: &str) -> Vec<OsString> {
    line.split_whitespace().map(|word| word.trim_matches('\'').into()).collect()
}

fn normalized(line: &str) -> String {
    argv::normalize(&command(), words(line)).join(" ".as_ref()).to_string_lossy().into_owned()
}

/// The path of the command that a command line runs.
fn resolved(line: &str) -> Result<String, clap::Error> {
    let matches = command().try_get_matches_from(words(&normalized(line)))?;
    let levels = std::iter::successors(matches.subcommand(), |(_, matches)| matches.subcommand());
    Ok(levels.map(|(name, _)| name).collect::<Vec<_>>().join(" "))
}

#[test]
fn the_command_tree_is_consistent() {
    command().debug_assert();
}

#[test]
fn every_command_is_in_one_help_group() {
    let root = command();
    let mut visible: Vec<_> = root.get_subcommands().filter(|c| !c.is_hide_set()).map(Command::get_name).collect();
    let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(visible, grouped);
}

#[test]
fn every_command_has_a_description_and_an_example_in_its_help() {
    for (path, command) in walk(&command(), "") {
        let help = command.clone().render_help().to_string();
        let examples =
            if command.is_subcommand_required_set() { examples::of(&path) } else { examples::own(&path).into() };
        assert!(!about(command).is_empty(), "`roo {path}` has no description");
        assert!(!examples.is_empty(), "`roo {path}` has no example");
        assert!(examples.iter().all(|example| help.contains(example)), "{help}");
    }
}

#[test]
fn every_example_parses_and_runs_its_command() {
    for (path, examples) in examples::all() {
        for example in *examples {
            let start = example.find("roo ").expect("an example runs roo");
            let line = example[start..].split(['<', '>']).next().unwrap_or_default();
            parse(words(line)).unwrap_or_else(|error| panic!("{example}: {error}"));
            assert!(path.is_empty() || resolved(line).is_ok_and(|found| found == *path), "{example}");
        }
    }
    assert_eq!(examples::all().map(|(path, _)| path).collect::<BTreeSet<_>>().len(), examples::all().count());
}

#[test]
fn aliases_resolve_at_every_level() {
    for (line, path) in [
        ("roo routes list", "route ls"),
        ("roo routes", "route ls"),
        ("roo tokens --json", "token ls"),
        ("roo token", "token"),
        ("roo certs delete a", "cert rm"),
        ("roo certs inspect a", "cert show"),
        ("roo cert client remove a", "cert client rm"),
        ("roo nodes rm a", "node remove"),
        ("roo services del a b", "service rm"),
        ("roo kv rm a", "kv del"),
        ("roo route get a", "route show"),
        ("roo kv list", "kv ls"),
    ] {
        assert_eq!(resolved(line).map_err(|error| error.to_string()).as_deref(), Ok(path), "{line}");
    }
}

#[test]
fn connection_options_move_behind_the_subcommand() {
    for (line, expected) in [
        ("roo --addr a --json route ls", "roo route ls --addr a --json"),
        ("roo --addr=a kv --tls put k -- --json", "roo kv put --addr=a --tls k -- --json"),
        ("roo --token route status", "roo status --token route"),
        ("roo --ca-file f token --addr a ls", "roo token ls --ca-file f --addr a"),
        ("roo --addr a status --addr b", "roo status --addr a --addr b"),
        ("roo --addr a --secret s token", "roo token --secret s"),
        ("roo --addr a --json check f", "roo check --json f"),
        ("roo --addr a version", "roo version"),
        ("roo --data-dir d dev", "roo dev --data-dir d"),
    ] {
        assert_eq!(normalized(line), expected);
        parse(words(line)).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn options_that_would_have_no_effect_are_refused() {
    for line in ["roo --addr a run", "roo --json version", "roo version --addr a", "roo --addr", "roo --addr a"] {
        assert!(parse(words(line)).is_err_and(|error| error.exit_code() == 2), "{line}");
    }
}

#[test]
fn a_config_file_alone_means_run() {
    assert_eq!(normalized("roo /etc/roo/config.json --debug"), "roo run /etc/roo/config.json --debug");
    assert_eq!(normalized("roo Cargo.toml"), "roo run Cargo.toml", "any file that exists");
    assert_eq!(normalized("roo stauts"), "roo stauts");
}

#[test]
fn an_unknown_flag_or_subcommand_gets_a_tip_by_its_meaning() {
    for (line, tip) in [
        ("roo route add a.example b:80 --allow 10.0.0.0/8", "did you mean '--allow-client'?"),
        ("roo route add a.example b:80 --allow-address 10.0.0.0/8", "did you mean '--allow-client'?"),
        ("roo policy add lan --whitelist 10.0.0.0/8", "did you mean '--allow-client'?"),
        ("roo route add a.example b:80 --insecure", "did you mean '--tls-insecure'?"),
        ("roo route add a.example b:80 --websocket", "WebSockets work on every route"),
        ("roo route set a.example --response-timeout 5m", "write 'response_timeout=VALUE'"),
        ("roo route unset a.example --compress", "write 'compress'"),
        ("roo route ls --jsno", "did you mean '--json'?"),
        ("roo run --email a@b.example", "did you mean '--acme-email'?"),
        ("roo run --docker", "did you mean '--swarm'?"),
        ("roo run --port 80", "did you mean '--http' or '--https'?"),
        ("roo add a.example b:80", "'route add'"),
        ("roo logs", "'tail'"),
        ("roo stauts", "'status'"),
    ] {
        let error = parse(words(line)).expect_err("a usage error").to_string();
        assert!(error.contains(tip) && !error.contains("'-- --"), "{line}: {error}");
    }

    for (line, wrong_tip) in [("roo status --gzip", "--compress"), ("roo run --verbose", "--advertise")] {
        let error = parse(words(line)).expect_err("an unknown flag").to_string();
        assert!(!error.contains(wrong_tip), "{error}");
    }
}

#[test]
fn a_content_coding_as_a_flag_gets_the_tip_for_compress() {
    for line in ["roo route add a.example b:80 --gzip", "roo routes add --brotli", "roo route add a.example --zstd=3"] {
        let error = parse(words(line)).expect_err("an unknown flag").to_string();
        assert!(error.contains("'--compress'") && !error.contains("'-- --"), "{error}");
    }
}
