//! `roo healthcheck`: for container health checks, where no other client is at hand.

use bytes::Bytes;
use http::Method;

use crate::cli::client::ClientArgs;
use crate::error::Failure;

pub(crate) async fn run(client: &ClientArgs) -> Result<(), Failure> {
    let answer = client.send(Method::GET, "/livez", Bytes::new()).await?;
    print!("{}", String::from_utf8_lossy(&answer));
    Ok(())
}
