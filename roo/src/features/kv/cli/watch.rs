//! `roo kv watch`: server-sent events (HTML Living Standard, 9.2), a line each.

use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt;
use serde_json::json;

use super::kv::shown;
use crate::cli::client::{ClientArgs, escape};
use crate::cli::response::Response;
use crate::cli::{cause, output, stdio};
use crate::error::Failure;
use crate::model::store::WatchEvent;

/// Prints changes until the node ends the watch. One that falls behind goes on where it was.
pub(crate) async fn run(client: &ClientArgs, prefix: &str, from: Option<&str>, prev: bool) -> Result<(), Failure> {
    let mut from = from.map(str::to_owned);
    loop {
        let mut query = vec![format!("prev={}", u8::from(prev))];
        query.extend(from.as_deref().map(|from| format!("from={}", escape(from))));
        let path = format!("/roo/v1/watch/{}?{}", escape(prefix), query.join("&"));
        from = Some(follow(client, &path, from.is_some()).await?);
    }
}

/// Returns from where to go on, if the node says so. `listed`: what was there is known, or not asked for.
async fn follow(client: &ClientArgs, path: &str, mut listed: bool) -> Result<String, Failure> {
    let mut body = client.open(Method::GET, path, Bytes::new()).await?.into_body();
    let mut pending = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| cause::interrupted(&error))?;
        let Ok(data) = frame.into_data() else { continue };
        pending.extend_from_slice(&data);
        while let Some(end) = pending.windows(2).position(|pair| pair == b"\n\n") {
            let event: Vec<u8> = pending.drain(..end + 2).collect();
            if let Some(resume) = print(client, &String::from_utf8_lossy(&event), &mut listed)? {
                return Ok(resume);
            }
        }
    }
    Err(Failure::Unreachable("the node ended the watch, perhaps to restart; start the watch again".to_owned()))
}

/// Prints an event; of `behind`, returns from where to go on.
fn print(client: &ClientArgs, event: &str, listed: &mut bool) -> Result<Option<String>, Failure> {
    let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let (Some(kind), Some(data)) = (field("event:"), field("data:")) else { return Ok(None) };
    let Ok(Response { body: data, json }) = Response::<WatchEvent>::parse(data.as_bytes()) else { return Ok(None) };
    match kind {
        "behind" => return Ok(Some(data.resume.unwrap_or_default().to_string())),
        "compacted" => {
            let anew = "the next revision was compacted; restart the watch without --from";
            let oldest = data.oldest.unwrap_or_default();
            // Who went on from there before all was listed would never learn of the rest.
            let said = if *listed { format!("{anew}, or with --from {oldest}") } else { anew.to_owned() };
            return Err(Failure::Failed(said));
        }
        "denied" => {
            return Err(Failure::Failed(
                "the token was removed or has expired, or the API was locked; use another token".to_owned(),
            ));
        }
        "synced" => *listed = true,
        // That nothing happened is of interest to programs.
        "progress" if !client.json => return Ok(None),
        _ => {}
    }
    let line = if client.json {
        json!({ "event": kind, "data": json }).to_string()
    } else {
        let key = data.key.as_deref().unwrap_or_default();
        let text = data.value.as_deref().map(shown).unwrap_or_default();
        let before = data.prev.flatten().map(|prev| format!(" (was {})", shown(&prev.value)));
        format!("{kind} {} {text}{}", output::printable(key), before.unwrap_or_default()).trim_end().to_owned()
    };
    stdio::write(format!("{line}\n").as_bytes()).map(|()| None)
}
