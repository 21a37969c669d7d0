//! Fixed responses.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};

use super::{Decision, Policy};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

struct Respond {
    status: StatusCode,
    media_type: Option<HeaderValue>,
    body: Bytes,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().respond.as_ref()?;
    let body = Bytes::from(settings.body.clone().unwrap_or_default());
    let has_type = !body.is_empty() || settings.media_type.is_set();
    let media_type = has_type.then(|| HeaderValue::clone(&settings.media_type));
    Some(Box::new(Respond { status: settings.status, media_type, body }))
}

impl Policy for Respond {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let (status, bytes) = (self.status.as_u16(), self.body.len());
        explainer.effect("respond", format!("answers {status} with a fixed body of {bytes} bytes"));
        explainer.end(Ok(self.status));
    }

    fn on_request<'a>(&'a self, _: &'a mut RequestContext<'_>) -> Decision<'a> {
        let mut response = Box::new(Response::new(self.body.clone()));
        *response.status_mut() = self.status;
        if let Some(media_type) = &self.media_type {
            response.headers_mut().insert(CONTENT_TYPE, media_type.clone());
        }
        Decision::Reply(LocalReply { response, reason: None })
    }
}
