//! Typed calls to the API. `--json` prints the node's own JSON, so fields of later releases pass through.

use std::ops::Deref;

use bytes::Bytes;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::client::{self, ClientArgs};
use super::{cause, output};
use crate::error::Failure;

/// A response body as its type, and as the node sent it.
pub(crate) struct Response<T> {
    pub(crate) body: T,
    pub(crate) json: Value,
}

impl<T: DeserializeOwned> Response<T> {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        let json: Value = client::parse(bytes)?;
        Ok(Self { body: T::deserialize(&json).map_err(|_| cause::unexpected_response())?, json })
    }
}

impl<T> Deref for Response<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.body
    }
}

/// A request body.
pub(crate) fn body(request: &impl Serialize) -> Bytes {
    json!(request).to_string().into()
}

/// The cells of a table row, from values of any serializable types.
macro_rules! cells {
    ($($value:expr),* $(,)?) => { vec![$($crate::cli::output::cell(&serde_json::json!($value))),*] };
}
pub(crate) use cells;

impl ClientArgs {
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Response<T>, Failure> {
        Response::parse(&self.send(Method::GET, path, Bytes::new()).await?)
    }

    /// Prints a response as JSON, or with `text`.
    pub(crate) fn print<T>(&self, response: &Response<T>, text: impl FnOnce(&T)) {
        if self.json { output::json(&response.json) } else { text(&response.body) }
    }

    /// Gets a list and prints it as JSON, or as a table.
    pub(crate) async fn table<T: DeserializeOwned>(
        &self,
        path: &str,
        header: &[&str],
        row: fn(&T) -> Vec<String>,
    ) -> Result<(), Failure> {
        let list = self.get::<Vec<T>>(path).await?;
        self.print(&list, |list| output::table(header, &list.iter().map(row).collect::<Vec<_>>()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::cluster::model::Node;

    #[test]
    fn fields_and_values_of_a_later_release_pass_through() {
        let sent = json!([{ "id": "00000000000000ab", "role": "witness", "zone": "b" }]);
        let nodes = Response::<Vec<Node>>::parse(sent.to_string().as_bytes()).expect("a list");
        assert_eq!(cells![nodes[0].id, nodes[0].role, nodes[0].behind], ["00000000000000ab", "witness", ""]);
        assert_eq!(nodes.json, sent);
    }
}
