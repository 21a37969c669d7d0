//! The binary called as `lobbyctl`: that tool's commands, output and exit codes. Like it, errors go to stdout.

mod options;
mod request;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::builder::styling::AnsiColor;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::options::Options;
use super::host::Host;
use crate::cli::client::escape;
use crate::cli::output::{printable, styled};

const FLAGS: &str = "\
Usage of lobbyctl:
  -host string
    \tHost name or IP address of the agent or node [env: HOST] [default: 127.0.0.1]
  -json
    \tPrint JSON; errors stay plain text
  -port uint
    \tIts port [env: PORT] [default: 1313]
  -proto string
    \thttp or https [env: PROTOCOL] [default: http]
  -token string
    \tThe API token [env: TOKEN]";

const COMMANDS: &str = "
Commands:
  resolve LABEL                    print the names of the hosts with this label
  discovery                        show the local host
  discoveries                      list all hosts
  discoveries labels LABEL...      list the hosts with any of these labels
  discoveries search PREFIX...     list the hosts with a label that begins with any of these
  labels add LABEL...              add run-time labels
  labels del LABEL...              remove run-time labels";

/// Whether the program was started under the name `lobbyctl`.
pub(crate) fn is_called() -> bool {
    std::env::args_os().next().is_some_and(|name| Path::new(&name).file_name().is_some_and(|name| name == "lobbyctl"))
}

pub(crate) fn main() -> ExitCode {
    let lossy = |argument: OsString| argument.to_string_lossy().into_owned();
    let arguments: Vec<String> = std::env::args_os().skip(1).map(lossy).collect();
    let options = match options::parse(&arguments, |name| std::env::var(name).ok()) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("{error}\n{FLAGS}");
            return ExitCode::from(2);
        }
    };
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(run(&options)),
        Err(error) => fail(&format!("cannot start: {error}"), 1),
    }
}

async fn run(options: &Options) -> ExitCode {
    let command: Vec<&str> = options.command.iter().map(String::as_str).collect();
    let filtered = |name: &str, values: &[&str]| format!("/v1/discoveries?{name}={}", escape(&values.join(",")));
    match command.as_slice() {
        ["resolve", label] => {
            let print = |names: &Vec<String>| names.iter().for_each(|name| println!("{}", printable(name)));
            get(options, &format!("/v1/resolve?label={}", escape(label)), print).await
        }
        ["discovery", ..] => get(options, "/v1/discovery", print_host).await,
        ["discoveries"] | ["discoveries", _] => list(options, "/v1/discoveries").await,
        ["discoveries", "labels", labels @ ..] => list(options, &filtered("labels", labels)).await,
        ["discoveries", "search", prefixes @ ..] => list(options, &filtered("prefixes", prefixes)).await,
        ["discoveries", ..] => usage("ERROR: unknown usage of discoveries arguments\n\n", 0),
        ["labels"] | ["labels", _] => usage("ERROR: not enough arguments for labels command\n\n", 0),
        ["labels", "add", labels @ ..] => edit(options, Method::POST, labels).await,
        ["labels", "del", labels @ ..] => edit(options, Method::DELETE, labels).await,
        ["labels", ..] => usage("ERROR: wrong labels subcommand\n\n", 2),
        _ => usage("", 0),
    }
}

async fn list(options: &Options, path: &str) -> ExitCode {
    // An old `lobbyd` returns `null` for no hosts.
    get(options, path, |hosts: &Option<Vec<Host>>| print_hosts(hosts.as_deref().unwrap_or_default())).await
}

async fn get<T: Serialize + DeserializeOwned>(options: &Options, path: &str, print: impl FnOnce(&T)) -> ExitCode {
    let parse = |body: &[u8]| serde_json::from_slice(body).map_err(|error| format!("response parsing error: {error}"));
    let value: T = match request::send(options, Method::GET, path, String::new()).await.and_then(|body| parse(&body)) {
        Ok(value) => value,
        Err(error) => return fail(&error, 1),
    };
    if options.json {
        println!("{}", serde_json::to_string(&value).expect("strings and numbers serialize"));
    } else {
        print(&value);
    }
    ExitCode::SUCCESS
}

async fn edit(options: &Options, method: Method, labels: &[&str]) -> ExitCode {
    match request::send(options, method, "/v1/labels", labels.join("\n")).await {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => fail(&format!("ERROR: {error}"), 2),
    }
}

fn print_host(host: &Host) {
    println!("{}\n  {}", paint("Hostname:", AnsiColor::Yellow), paint(&host.hostname, AnsiColor::Yellow));
    if !host.labels.is_empty() {
        println!("Labels:");
    }
    for label in &host.labels {
        println!("  {}", printable(label));
    }
}

/// Host names are right-aligned, with one label per line beside them and a blank line after each host.
fn print_hosts(hosts: &[Host]) {
    let width = hosts.iter().map(|host| host.hostname.len()).max().unwrap_or(0);
    for host in hosts {
        if host.labels.is_empty() {
            println!("{}", paint(&host.hostname, AnsiColor::Yellow));
        }
        for (index, label) in host.labels.iter().enumerate() {
            let name = format!("{:>width$}", if index == 0 { host.hostname.as_str() } else { "" });
            let label = match label.split_once(':') {
                Some((key, value)) => format!("{}:{}", paint(key, AnsiColor::Green), paint(value, AnsiColor::Magenta)),
                None => paint(label, AnsiColor::Green),
            };
            println!("{}    {label}", paint(&name, AnsiColor::Yellow));
        }
        println!();
    }
}

fn paint(text: &str, color: AnsiColor) -> String {
    let style = styled(&std::io::stdout(), color.on_default());
    format!("{style}{}{style:#}", printable(text))
}

fn usage(error: &str, code: u8) -> ExitCode {
    print!("{error}");
    eprintln!("{FLAGS}");
    println!("{COMMANDS}");
    ExitCode::from(code)
}

fn fail(message: &str, code: u8) -> ExitCode {
    message.lines().for_each(|line| println!("{}", printable(line)));
    ExitCode::from(code)
}
