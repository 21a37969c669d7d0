//! A directory, an HTTP upstream and a FastCGI server, which all report the path that they serve.

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::upstream::{Upstream, read_head};

/// Starts each body that has such a report.
pub(super) const MARK: &str = "served:";

const FILES: &[&str] = &[
    "/index.html",
    "/missing.html",
    "/secret.html",
    "/about.html",
    "/index.php",
    "/remote.php",
    "/admin/index.html",
    "/admin/secret.html",
    "/app/secret.html",
    "/app/pub/secret.html",
    "/pub/index.html",
    "/pub/secret.html",
    "/pub/remote.php",
    "/v1/secret.html",
    "/v1/pub/secret.html",
];

pub(super) struct Backends {
    pub(super) root: TempDir,
    pub(super) http: Upstream,
    /// Reports the script, a space and `PATH_INFO`. It stands in for PHP-FPM, which is too slow for a million requests.
    pub(super) fastcgi: Upstream,
}

impl Backends {
    pub(super) async fn start() -> Backends {
        let root = tempfile::tempdir().unwrap();
        for file in FILES {
            let path = root.path().join(&file[1..]);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{MARK}{file}")).unwrap();
        }
        let http = Upstream::listen(|mut socket| async move {
            while let Some(target) = read_head(&mut socket).await.split(' ').nth(1) {
                let length = MARK.len() + target.len();
                let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{MARK}{target}");
                let _ = socket.write_all(response.as_bytes()).await;
            }
        });
        let fastcgi = Upstream::listen(async |socket| drop(respond_as_php(socket).await));
        Backends { root, http: http.await, fastcgi: fastcgi.await }
    }
}

async fn respond_as_php(socket: TcpStream) -> std::io::Result<()> {
    const END_REQUEST: u8 = 3;
    const PARAMS: u8 = 4;
    const STDIN: u8 = 5;
    const STDOUT: u8 = 6;
    let (mut socket, mut params) = (BufReader::new(socket), Vec::new());
    loop {
        let mut head = [0; 8];
        socket.read_exact(&mut head).await?;
        let length = usize::from(u16::from_be_bytes([head[4], head[5]]));
        let mut content = vec![0; length + usize::from(head[6])];
        socket.read_exact(&mut content).await?;
        if head[1] == PARAMS {
            params.extend(&content[..length]);
        } else if head[1] == STDIN && length == 0 {
            let [root, script, page] = ["DOCUMENT_ROOT", "SCRIPT_FILENAME", "PATH_INFO"].map(|it| value(&params, it));
            let body = format!("{MARK}{} {page}", &script[root.len()..]);
            let output = format!("Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            let record = |(kind, content): (u8, &[u8])| {
                let [high, low] = (content.len() as u16).to_be_bytes();
                [&[1, kind, head[2], head[3], high, low, 0, 0], content].concat()
            };
            let records = [(STDOUT, output.as_bytes()), (STDOUT, &[]), (END_REQUEST, &[0; 8])];
            socket.write_all(&records.map(record).concat()).await?;
            params.clear();
        }
    }
}

/// Empty if the name-value pairs lack it.
fn value(mut pairs: &[u8], wanted: &str) -> String {
    while !pairs.is_empty() {
        let [name, value] = [(); 2].map(|()| {
            let bytes = pairs.split_off(..if pairs[0] < 128 { 1 } else { 4 }).unwrap();
            bytes[1..].iter().fold(usize::from(bytes[0] & 127), |length, byte| length << 8 | usize::from(*byte))
        });
        let (name, value) = (pairs.split_off(..name).unwrap(), pairs.split_off(..value).unwrap());
        if name == wanted.as_bytes() {
            return String::from_utf8_lossy(value).into_owned();
        }
    }
    String::new()
}
