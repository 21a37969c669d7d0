//! Counts the instructions and system calls of a running process, by thread.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::peers::{self, Places};
use crate::program;

/// A thread works for the requests if it executes so many times more instructions per second than at rest.
const ACTIVE_FACTOR: f64 = 5.0;

/// Valgrind turns these into system calls. Without it, the vDSO serves them in user space.
const VDSO_FUNCTIONS: [&str; 2] = ["clock_gettime", "gettimeofday"];

#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    pub instructions: f64,
    pub system_calls: f64,
}

impl Cost {
    /// Applies `operation` to both counts.
    pub fn zip(self, other: Self, operation: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            instructions: operation(self.instructions, other.instructions),
            system_calls: operation(self.system_calls, other.system_calls),
        }
    }
}

/// The cost of each thread between two dumps.
pub struct Dump {
    threads: BTreeMap<String, Cost>,
    seconds: f64,
    /// Of the busiest thread.
    pub profile: String,
}

impl Dump {
    /// Of the active threads, less what they do at rest: the store's timers run however slow the requests are.
    pub fn above(&self, rest: &Dump) -> Cost {
        let (mut sum, scale) = (Cost::default(), self.seconds / rest.seconds);
        for (thread, cost) in &self.threads {
            let idle = rest.threads.get(thread).copied().unwrap_or_default();
            if cost.instructions > ACTIVE_FACTOR * idle.instructions * scale {
                sum = sum.zip(cost.zip(idle, |all, idle| all - idle * scale), |a, b| a + b);
            }
        }
        sum
    }
}

/// A program of valgrind. Prefers the copy from conda-forge, which is newer than Debian's.
fn tool(name: &str) -> PathBuf {
    let path = Places::of_this_machine().tools.join("valgrind/bin").join(name);
    if path.exists() { path } else { program::path(name) }
}

/// Checks that valgrind can run Roo's file routes; the error says how to get one that can.
pub fn check() -> Result<(), String> {
    let version = program::version(&tool("valgrind"), "--version");
    if peers::numbers(&version) < vec![3, 20] {
        return Err(format!(
            "valgrind {version} does not support `openat2`, which PHP routes use. Run `misc/install.sh bench` with micromamba"
        ));
    }
    Ok(())
}

/// The command that runs a program for a [`Counter`] with this `file`.
pub fn command(file: &Path) -> impl Iterator<Item = String> {
    let arguments = [
        "--tool=callgrind",
        "--instr-atstart=no",
        // It runs one thread at a time, and one of sled's that spins for another could keep its turn for ever.
        "--fair-sched=yes",
        "--separate-threads=yes",
        "--collect-systime=yes",
        "--compress-strings=no",
    ];
    let output = format!("--callgrind-out-file={}", file.display());
    [tool("valgrind").display().to_string()].into_iter().chain(arguments.map(str::to_owned)).chain([output])
}

/// A process under callgrind.
pub struct Counter {
    pid: u32,
    /// What it writes its counts to, with the numbers of the dump and the thread behind it.
    file: PathBuf,
    last_dump: Instant,
}

impl Counter {
    /// Starts to count.
    pub async fn start(pid: u32, file: PathBuf) -> Result<Self> {
        let counter = Self { pid, file, last_dump: Instant::now() };
        counter.control("--instr=on").await?;
        Ok(counter)
    }

    /// The counts since the last dump.
    pub async fn dump(&mut self) -> Result<Dump> {
        self.control("--dump").await?;
        let seconds = std::mem::replace(&mut self.last_dump, Instant::now()).elapsed().as_secs_f64();
        let mut dump = Dump { threads: BTreeMap::new(), seconds, profile: String::new() };
        for file in self.files()? {
            let text = std::fs::read_to_string(&file)?;
            std::fs::remove_file(file)?;
            let (thread, cost) = parse(&text).context("a dump is incomplete")?;
            if dump.threads.values().all(|other| other.instructions < cost.instructions) {
                dump.profile = text;
            }
            dump.threads.insert(thread, cost);
        }
        ensure!(!dump.threads.is_empty(), "callgrind wrote no counts");
        Ok(dump)
    }

    async fn control(&self, argument: &str) -> Result<()> {
        let mut command = Command::new(tool("callgrind_control"));
        let output = command.arg(argument).arg(self.pid.to_string()).output().await?;
        ensure!(output.status.success(), "callgrind_control: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// The files that callgrind has written.
    fn files(&self) -> Result<Vec<PathBuf>> {
        let directory = self.file.parent().context("the file is in a directory")?;
        let prefix = format!("{}.", self.file.display());
        let paths = std::fs::read_dir(directory)?.flatten().map(|entry| entry.path());
        Ok(paths.filter(|path| path.to_string_lossy().starts_with(&prefix)).collect())
    }
}

/// The thread of a profile, and its cost. The events are `Ir sysCount sysTime`, and zeros at the end of a line are left out.
fn parse(profile: &str) -> Option<(String, Cost)> {
    let field = |name| profile.lines().find_map(|line| line.strip_prefix(name));
    let number = |line: &str, index| line.split_whitespace().nth(index).and_then(|word| word.parse::<f64>().ok());
    let totals = field("totals: ")?;
    let mut cost = Cost { instructions: number(totals, 0)?, system_calls: number(totals, 1).unwrap_or(0.0) };
    let (mut lines, mut is_vdso) = (profile.lines(), false);
    while let Some(line) = lines.next() {
        if let Some(function) = line.strip_prefix("fn=") {
            is_vdso = VDSO_FUNCTIONS.iter().any(|name| function.contains(name));
        } else if line.starts_with("calls=") {
            // The cost of the callee, which has its own lines.
            lines.next();
        } else if is_vdso && line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c)) {
            cost.system_calls -= number(line, 2).unwrap_or(0.0);
        }
    }
    Some((field("thread: ")?.to_owned(), cost))
}
