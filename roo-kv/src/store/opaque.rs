//! Hides the store's internal types from the crates that use it, which shortens their builds.
//!
//! To prove that a future is `Send`, rustc visits every type that the future can reach, and it compiles an `async fn` in each
//! crate that awaits it. A trait object stops both. So the handle holds its parts in [`Opaque`], and its methods await only
//! boxed futures.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// An `Arc<T>` behind a trait object.
pub(crate) struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> From<Arc<T>> for Opaque<T> {
    fn from(value: Arc<T>) -> Self {
        Self(value)
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
