//! `roo backup FILE` and `roo restore FILE`.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use futures_util::stream;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use roo_kv::Secret;
use roo_util::UnfinishedFile;
use serde_json::json;

use crate::cli::client::{ClientArgs, FAILOVER_DELAY};
use crate::cli::response::Response;
use crate::cli::{cause, output, progress, stdio};
use crate::config::{Process, generated_secret};
use crate::error::Failure;
use crate::features::cluster::backups::container::is_in_container;
use crate::features::cluster::backups::secret_file;
use crate::features::cluster::model::Restored;
use crate::features::routes::cli::entry;
use crate::model::access::RotationStatus;

/// The size of the chunks in which a backup is uploaded.
const CHUNK_BYTES: u64 = 64 << 10;

const KEEP_THE_SECRET: &str =
    "keep the cluster secret (`roo secret show`) separately: it decrypts the backup's certificates and tokens";

#[derive(Debug, Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    client: ClientArgs,
    /// The file to write; `-` is standard output
    file: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    client: ClientArgs,
    /// A file from `roo backup`; `-` is standard input
    file: PathBuf,
    /// Skip values that are encrypted with another secret, such as certificates
    #[arg(long)]
    without_sealed: bool,
}

pub(crate) async fn backup(args: &Backup) -> Result<(), Failure> {
    let to_stdout = args.file == Path::new("-") || args.file == Path::new("/dev/stdout");
    if to_stdout && io::stdout().is_terminal() {
        return Err(Failure::Usage(
            "a terminal would corrupt the backup; redirect standard output to a file, and use `docker exec` without -t"
                .to_owned(),
        ));
    }

    let client = args.client.with_failover(FAILOVER_DELAY);
    let (head, mut body) = client.open(Method::GET, "/roo/v1/backup", Bytes::new()).await?.into_parts();
    let revision = entry::number(&head, "revision").ok_or_else(cause::unexpected_response)?;

    let name = if to_stdout { "standard output".into() } else { args.file.to_string_lossy() };
    let unwritable = |error| Failure::Failed(format!("cannot write the backup to {name}: {}", cause::of_io(&error)));
    let mut output = if to_stdout {
        Output::Stream(Box::new(io::stdout()))
    } else {
        Output::create(&args.file).map_err(unwritable)?
    };

    let bar = progress::bytes("backing up", None);
    let mut bytes = 0;
    while let Some(chunk) = client.next_chunk(&mut body).await? {
        output.writer().write_all(&chunk).map_err(unwritable)?;
        bytes += chunk.len();
        bar.inc(chunk.len() as u64);
    }
    drop(bar);

    let secret = if matches!(output, Output::File(_)) { secret_to_save(&client).await } else { None };
    let secret_note = match secret {
        Some(secret) => save_secret(&args.file, &secret).map_err(unwritable)?,
        None => KEEP_THE_SECRET.to_owned(),
    };
    output.finish().map_err(unwritable)?;

    match (to_stdout, args.client.json) {
        (true, _) => args.client.report(format_args!("wrote revision {revision} to {name}, {bytes} bytes")),
        (false, true) => output::json(&json!({ "file": name, "bytes": bytes, "revision": revision.to_string() })),
        (false, false) => println!("revision {revision} is in {}, {bytes} bytes", output::printable(&name)),
    }
    if !to_stdout && is_in_container() {
        args.client
            .report("unless it is on a volume, the file stays in this container; to get it out: `docker exec CONTAINER roo backup - > FILE`");
    }
    args.client.report(secret_note);
    Ok(())
}

/// The secret that the node on this machine has generated, if it is that of the cluster that `client` calls.
async fn secret_to_save(client: &ClientArgs) -> Option<Secret> {
    let secret = generated_secret(&client.flags(), &Process)?;
    let status: RotationStatus = client.json("/roo/v1/secret").await.ok()?;
    (status.current == secret.id().to_string()).then_some(secret)
}

/// Writes the secret beside `backup` where that is safe. Returns the report for the user.
fn save_secret(backup: &Path, secret: &Secret) -> io::Result<String> {
    // A directory that cannot be listed may be a drop box for other machines.
    if secret_file::is_unwanted(backup).unwrap_or(true) {
        return Ok(format!("{KEEP_THE_SECRET}; Roo does not add it to a directory that has backups without it"));
    }

    secret_file::write(backup, secret)?;
    let name = output::printable(&secret_file::path(backup).to_string_lossy());
    Ok(format!(
        "wrote the generated secret to {name}: a restore needs it, and it decrypts the backup, so keep it private"
    ))
}

pub(crate) async fn restore(args: &Restore) -> Result<(), Failure> {
    let (input, size) = open_backup(&args.file)?;
    let bar = progress::bytes("restoring", size);
    let mut input = bar.wrap_read(input);
    let chunks = std::iter::from_fn(move || match read_chunk(&mut input) {
        Ok(chunk) if chunk.is_empty() => None,
        chunk => Some(chunk.map(|chunk| Frame::data(Bytes::from(chunk)))),
    });
    let path = if args.without_sealed { "/roo/v1/restore?without_sealed=true" } else { "/roo/v1/restore" };
    let response = args.client.upload(Method::POST, path, StreamBody::new(stream::iter(chunks))).await;
    bar.finish_and_clear();
    // A node that refuses the token closes the connection during a large upload, and its response is lost.
    if matches!(response, Err(Failure::Unreachable(_)))
        && let Ok((head, body)) = args.client.request(Method::GET, "/roo/v1/tokens", Bytes::new()).await
        && matches!(head.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
    {
        return Err(cause::refusal(head.status, &body));
    }
    let body = response?.into_body().collect().await.map_err(|error| cause::interrupted(&error))?;
    let restored = Response::parse(&body.to_bytes())?;
    args.client.print(&restored, |Restored { entries, cluster, backup_revision, revision, left_out, .. }| {
        println!("{entries} entries of cluster {cluster} as of revision {backup_revision}; the store is at revision {revision}");
        if *left_out > 0 {
            println!("{left_out} values that are encrypted with another secret were left out");
        }
    });
    args.client.report("restored the backup");
    Ok(())
}

/// Opens a backup and returns its size, if known. Input that cannot be a backup is refused before the node is called.
fn open_backup(path: &Path) -> Result<(impl Read + Send + use<>, Option<u64>), Failure> {
    let from_stdin = path == Path::new("-");
    let name = if from_stdin { "standard input".into() } else { path.to_string_lossy() };
    let unreadable = |error: io::Error| {
        let is_on_host = error.kind() == io::ErrorKind::NotFound && is_in_container();
        let fix = if is_on_host {
            "\nfor a file on the host, run `docker exec -i CONTAINER roo restore - < FILE`"
        } else {
            ""
        };
        Failure::Failed(format!("cannot read {name}: {}{fix}", cause::of_io(&error)))
    };

    let (mut input, size): (Box<dyn Read + Send>, _) = if !from_stdin {
        let file = File::open(path).map_err(unreadable)?;
        let size = file.metadata().ok().filter(fs::Metadata::is_file).map(|metadata| metadata.len());
        (Box::new(file), size)
    } else if io::stdin().is_terminal() {
        let fix = "redirect the backup with `< FILE`, and use `docker exec -i` without -t";
        return Err(Failure::Usage(format!("standard input is a terminal; {fix}")));
    } else {
        (Box::new(io::stdin()), None)
    };

    let start = read_chunk(&mut input).map_err(unreadable)?;
    let problem = match start[..] {
        [] if from_stdin => format!("standard input is empty; {}", stdio::EMPTY_STDIN_FIX),
        [] => format!("{name} is empty; use a file that `roo backup` wrote"),
        [0xff, 0xfe, ..] | [0xef, 0xbb, 0xbf, ..] => format!(
            "{name} was saved as text, as `>` does in Windows PowerShell; take the backup again with `roo backup FILE`"
        ),
        _ => return Ok((io::Cursor::new(start).chain(input), size)),
    };
    Err(Failure::Usage(problem))
}

fn read_chunk(input: impl Read) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    input.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
    Ok(chunk)
}

/// Where a backup is written.
enum Output {
    /// Standard output, a pipe or a device.
    Stream(Box<dyn Write>),
    /// A file that gets its name only when it is complete.
    File(UnfinishedFile),
}

impl Output {
    fn create(path: &Path) -> io::Result<Self> {
        if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Ok(Self::Stream(Box::new(File::options().write(true).open(path)?)));
        }
        // Only the owner may read it: it holds the whole store.
        UnfinishedFile::create(path, 0o600).map(Self::File)
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Stream(stream) => stream,
            Self::File(unfinished) => unfinished.file(),
        }
    }

    fn finish(self) -> io::Result<()> {
        match self {
            Self::Stream(mut stream) => stream.flush(),
            Self::File(unfinished) => unfinished.finish(),
        }
    }
}
