//! Basic authentication (RFC 7617).
//!
//! Passwords are checked on up to four separate threads. Correct passwords are cached in the form of an HMAC.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared, WeakShared};
use http::{HeaderValue, StatusCode};
use roo_route::policy::PasswordHash;
use zeroize::Zeroizing;

use super::cache::Cache;
use super::hashing::HashQueue;
use super::{REQUIRED, credentials, unauthorized, unavailable};
use crate::map::Map;
use crate::message::failure::Refusal;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::{Decision, Policy};
use crate::router::Entry;

const WRONG_PASSWORD: Refusal =
    Refusal { status: StatusCode::UNAUTHORIZED, reason: "auth-failed", message: "the user name or password is wrong" };

/// Of the encoded name and password. `htpasswd` takes 255 bytes of each, and SHA-crypt's cost grows with the length.
const CREDENTIALS_BYTES_MAX: usize = 700;

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().auth.as_ref()?.basic.as_ref()?;
    let challenge = format!("Basic realm=\"{}\", charset=\"UTF-8\"", *settings.realm);
    let challenge = HeaderValue::try_from(challenge).unwrap_or(HeaderValue::from_static("Basic"));
    let users =
        settings.users.iter().filter_map(|user| Some((user.name.clone(), PasswordHash::parse(&user.hash.0).ok()?)));
    Some(Box::new(Basic { users: Arc::new(Users::new(users.collect())), challenge }))
}

struct Basic {
    users: Arc<Users>,
    challenge: HeaderValue,
}

impl Policy for Basic {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let effect = match self.users.list.len() {
            0 => "no user is listed, so all requests get 401".to_owned(),
            1 => "401 without the password of the listed user".to_owned(),
            users => format!("401 without the password of one of {users} users"),
        };
        explainer.effect("auth.basic", effect);
        if self.users.list.is_empty() {
            explainer.refuse(&REQUIRED);
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let Some(encoded) = credentials(context, "Basic") else {
            return Decision::Reply(unauthorized(context, &REQUIRED, self.challenge.clone()));
        };
        let Some(secret) = &*SECRET else { return Decision::Reply(unavailable(context)) };
        let key = (context.entry.id, keyed_digest(secret, encoded));
        if let Some(user) = VERIFIED.with_borrow_mut(|verified| verified.get(key)) {
            context.user = Some(user);
            return Decision::Continue;
        }
        let Some(login) = Login::decode(encoded) else {
            context.refused_user = Some(Rc::default());
            return Decision::Reply(unauthorized(context, &WRONG_PASSWORD, self.challenge.clone()));
        };
        let name = Rc::from(String::from_utf8_lossy(&login.name));
        let check = shared_check(key, || self.users.clone().check(login, secret));
        Decision::Wait(Box::pin(async move {
            match check.await {
                Checked::User(user) => context.user = Some(user),
                Checked::Wrong => {
                    context.refused_user = Some(name);
                    return Err(unauthorized(context, &WRONG_PASSWORD, self.challenge.clone()));
                }
                Checked::Busy => return Err(unavailable(context)),
            }
            Ok(())
        }))
    }
}

struct Login {
    name: Vec<u8>,
    password: Zeroizing<Vec<u8>>,
}

impl Login {
    fn decode(encoded: &[u8]) -> Option<Login> {
        if encoded.len() > CREDENTIALS_BYTES_MAX {
            return None;
        }
        let decoded = Zeroizing::new(STANDARD.decode(encoded).ok()?);
        let colon = memchr::memchr(b':', &decoded)?;
        Some(Login { name: decoded[..colon].to_vec(), password: Zeroizing::new(decoded[colon + 1..].to_vec()) })
    }
}

#[derive(Clone)]
enum Checked {
    User(Rc<str>),
    Wrong,
    Busy,
}

struct Users {
    /// Sorted by name.
    list: Vec<(String, PasswordHash)>,
    queue: HashQueue,
}

impl Users {
    fn new(mut list: Vec<(String, PasswordHash)>) -> Users {
        list.sort_by(|a, b| a.0.cmp(&b.0));
        Users { list, queue: HashQueue::new() }
    }

    async fn check(self: Arc<Self>, login: Login, secret: &hmac::Key) -> Checked {
        let Some((name, hash)) = self.user_or_dummy(&login.name, secret) else { return Checked::Wrong };
        let (is_known, hash, password) = (name.as_bytes() == login.name, hash.clone(), login.password);
        match self.queue.run(move || hash.verify(&password)).await {
            Some(true) if is_known => Checked::User(name.as_str().into()),
            Some(_) => Checked::Wrong,
            None => Checked::Busy,
        }
    }

    /// For an unknown name, always the same one of the real users: the time of its check then says nothing about whether
    /// the name exists, even if the hashes differ in cost.
    fn user_or_dummy(&self, name: &[u8], secret: &hmac::Key) -> Option<&(String, PasswordHash)> {
        let dummy = (keyed_digest(secret, name) as usize).checked_rem(self.list.len())?;
        self.list.get(self.list.binary_search_by(|(own, _)| own.as_bytes().cmp(name)).unwrap_or(dummy))
    }
}

/// The id of the route, and the HMAC of the name and password.
type Key = (u64, u128);
type Check = LocalBoxFuture<'static, Checked>;

thread_local! {
    static VERIFIED: RefCell<Cache<Key, Rc<str>>> = RefCell::default();
    static RUNNING: RefCell<Map<Key, WeakShared<Check>>> = RefCell::default();
}

/// Joins the running check of the same name and password, or starts one: a browser sends many requests at once.
fn shared_check<F>(key: Key, start: impl FnOnce() -> F) -> Shared<Check>
where
    F: Future<Output = Checked> + 'static,
{
    if let Some(check) = RUNNING.with_borrow(|running| running.get(&key).and_then(WeakShared::upgrade)) {
        return check;
    }
    let (running, checking) = (Running(key), start());
    let remembering = async move {
        let checked = checking.await;
        if let Checked::User(user) = &checked {
            VERIFIED.with_borrow_mut(|verified| verified.insert(key, user.clone(), user.len()));
        }
        drop(running);
        checked
    };
    let check = remembering.boxed_local().shared();
    RUNNING.with_borrow_mut(|running| running.extend(check.downgrade().map(|weak| (key, weak))));
    check
}

/// Removes a check from [`RUNNING`] when it ends or all of its clients have left.
struct Running(Key);

impl Drop for Running {
    fn drop(&mut self) {
        // Fails only while the thread exits.
        let _ = RUNNING.try_with(|running| running.borrow_mut().remove(&self.0));
    }
}

/// Random for each process. `None` if the system has no randomness.
static SECRET: LazyLock<Option<hmac::Key>> =
    LazyLock::new(|| hmac::Key::generate(hmac::HMAC_SHA256, &aws_lc_rs::rand::SystemRandom::new()).ok());

fn keyed_digest(secret: &hmac::Key, bytes: &[u8]) -> u128 {
    u128::from_le_bytes(*hmac::sign(secret, bytes).as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::Cell;
    use std::collections::HashSet;

    use super::*;

    fn users(names: &[&str]) -> Arc<Users> {
        // The password is `secret`.
        let hash = PasswordHash::parse("{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=").unwrap();
        Arc::new(Users::new(names.iter().map(|name| (name.to_string(), hash.clone())).collect()))
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_user_waits_for_a_check_like_a_known_one() {
        let (users, secret) = (users(&["ann", "bob"]), SECRET.as_ref().unwrap());
        let login = || Login { name: b"eve".to_vec(), password: b"secret".to_vec().into() };
        users.queue.close();
        assert!(matches!(users.clone().check(login(), secret).await, Checked::Busy));

        let dummy = |number: u32| &users.user_or_dummy(number.to_string().as_bytes(), secret).unwrap().0;
        assert!((0..64).all(|number| dummy(number) == dummy(number)));
        assert_eq!((0..64).map(dummy).collect::<HashSet<_>>().len(), 2);
    }

    #[tokio::test]
    async fn checks_are_shared_by_key_and_only_successes_are_remembered() {
        let started = Cell::new(0);
        let check = |key: Key, result: Checked| {
            shared_check(key, || {
                started.set(started.get() + 1);
                std::future::ready(result)
            })
        };
        let ann = || Checked::User("ann".into());
        let (first, second, other) = (check((1, 1), ann()), check((1, 1), ann()), check((1, 2), Checked::Wrong));
        drop((first, check((2, 1), ann())));
        assert!(matches!((second.await, other.await), (Checked::User(_), Checked::Wrong)));
        assert_eq!(started.get(), 3);
        assert!(RUNNING.with_borrow(Map::is_empty));
        let remembered = [(1, 1), (1, 2), (2, 1)].map(|key| VERIFIED.with_borrow_mut(|cache| cache.get(key).is_some()));
        assert_eq!(remembered, [true, false, false]);
    }
}
