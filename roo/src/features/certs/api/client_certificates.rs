//! `/roo/v1/client-certificates`: certificates that upstreams are shown. Their keys go in and never come out.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};

use super::Shared;
use super::certs::{BODY_BYTES_MAX, NOT_A_PAIR};
use crate::api::entry::revision_header;
use crate::api::{ApiError, Json};
use crate::features::certs::client_certificates::{self, ClientCertificateError};
use crate::features::certs::model::{ClientCertificate, KeyPair};
use crate::input::json;
use crate::model::{DONE, Done};

/// `GET /roo/v1/client-certificates`.
pub(crate) async fn list(State(api): Shared) -> Json<Vec<ClientCertificate>> {
    Json(api.client_certificates.rows())
}

/// `PUT /roo/v1/client-certificates/{name}`.
pub(crate) async fn put(
    State(api): Shared,
    Path(name): Path<String>,
    body: Body,
) -> Result<(HeaderMap, Json<Done>), ApiError> {
    let body = api.transit.receive(body, "a certificate with its key", BODY_BYTES_MAX).await?;
    // The parser's error is not passed on: it could quote the key.
    let pair = json::parse(&body);
    let KeyPair { certificate, key } = pair.map_err(|_| bad(NOT_A_PAIR.to_owned()))?;
    let revision = client_certificates::put(&api.store, &api.vault, &name, certificate, key).await?;
    Ok((revision_header(revision), Json(DONE)))
}

/// `DELETE /roo/v1/client-certificates/{name}`.
pub(crate) async fn remove(State(api): Shared, Path(name): Path<String>) -> Result<(HeaderMap, Json<Done>), ApiError> {
    let revision = client_certificates::remove(&api.store, &name).await?;
    Ok((revision_header(revision), Json(DONE)))
}

fn bad(text: String) -> ApiError {
    ApiError::bad_request("bad-client-certificate", text)
}

impl From<ClientCertificateError> for ApiError {
    fn from(error: ClientCertificateError) -> Self {
        let text = error.to_string();
        match error {
            ClientCertificateError::Store(error) => error.into(),
            ClientCertificateError::Unknown { .. } => {
                Self::not_found(text).hint("`roo cert client ls` lists the client certificates")
            }
            ClientCertificateError::Seal(_) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", text),
            ClientCertificateError::BadName { .. } | ClientCertificateError::Unusable { .. } => bad(text),
        }
    }
}
