//! PHP-FPM. The proxy's own suite includes this file too.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// Two pools of two workers: one on TCP, and one on a Unix socket. They run any file, whatever its extension.
pub struct Fpm {
    pub address: SocketAddr,
    pub socket: PathBuf,
    pub process: Child,
    directory: TempDir,
}

impl Fpm {
    /// Returns once it accepts connections.
    pub fn start(address: SocketAddr) -> io::Result<Fpm> {
        // The path of a socket must be short.
        let directory = tempfile::tempdir_in("/tmp")?;
        let [config, socket, log] = ["fpm.conf", "fpm.sock", "log"].map(|name| directory.path().join(name));
        let pool = "pm = static\npm.max_children = 2\nping.path = /ping\nsecurity.limit_extensions =";
        let pools = format!("[tcp]\nlisten = {address}\n{pool}\n[unix]\nlisten = {}\n{pool}", socket.display());
        std::fs::write(&config, format!("error_log = {}\n{pools}\n", log.display()))?;
        let mut command = Command::new(program()?);
        command.args(["--nodaemonize", "--allow-to-run-as-root", "-d", "output_buffering=0", "--fpm-config"]);
        let process = command.arg(config).stdin(Stdio::null()).spawn()?;
        let mut fpm = Fpm { address, socket, process, directory };
        let deadline = Instant::now() + super::wait::PATIENCE;
        while UnixStream::connect(&fpm.socket).is_err() || TcpStream::connect(address).is_err() {
            if fpm.process.try_wait()?.is_some() || Instant::now() > deadline {
                let log = std::fs::read_to_string(fpm.directory.path().join("log")).unwrap_or_default();
                return Err(io::Error::other(format!("php-fpm did not start: {log}")));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(fpm)
    }

    pub fn url(&self) -> String {
        format!("fastcgi://{}", self.address)
    }
}

impl Drop for Fpm {
    /// SIGKILL would leave the workers running.
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None))
            && Command::new("sh").arg("-c").arg(format!("kill {}", self.process.id())).status().is_ok()
        {
            let _ = self.process.wait();
        }
    }
}

/// Debian adds the version to its name.
fn program() -> io::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let mut files = directories.flat_map(std::fs::read_dir).flatten().flatten();
    let found = files.find(|file| file.file_name().to_string_lossy().starts_with("php-fpm"));
    found.map(|file| file.path()).ok_or_else(|| io::Error::other("php-fpm is missing: run misc/install.sh test"))
}
