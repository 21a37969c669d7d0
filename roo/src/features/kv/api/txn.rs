//! `/roo/v1/txn`: several reads and writes at once, all or none, if conditions hold.

use std::collections::BTreeSet;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roo_kv::{Compare, Expect, Fact, Key, Op, OpResult, Operator, PAGE_ENTRIES_MAX, Revision, Test, Txn};
use serde::Deserialize;

use super::lease;
use crate::api::audit::Steps;
use crate::api::entry::revision_header;
use crate::api::query::flag;
use crate::api::{ApiError, InQuery, Json, Rights, key};
use crate::features::kv::api::visible::facts;
use crate::features::routes::api::commit::{self, Author};
use crate::features::routes::api::policies::NewUsers;
use crate::features::routes::api::{RoutesApi, Shared, route_write};
use crate::input::json;
use crate::model::store::{self, Comparison, Operation, OperationResult, Transaction, TransactionResult};

/// Most bytes of a transaction as JSON: in base64 values take a third more than in the store.
const BODY_BYTES_MAX: usize = 2 * roo_kv::TXN_BYTES_MAX;

/// Keys of a range, where the caller sets no limit.
const LIMIT_DEFAULT: u32 = 1000;

/// For the compiled regular expressions of all routes in one transaction.
const REGEX_BYTES_MAX: usize = 32 << 20;

impl From<store::Operator> for Operator {
    fn from(name: store::Operator) -> Self {
        match name {
            store::Operator::Equal => Self::Equal,
            store::Operator::NotEqual => Self::NotEqual,
            store::Operator::Greater => Self::Greater,
            store::Operator::Less => Self::Less,
        }
    }
}

/// `?confirm=1`.
#[derive(Debug, Deserialize)]
pub(crate) struct RunQuery {
    #[serde(default, deserialize_with = "flag")]
    confirm: bool,
}

/// `POST /roo/v1/txn`.
pub(crate) async fn run(
    State(api): Shared,
    rights: Rights,
    steps: Option<Extension<Steps>>,
    query: InQuery<RunQuery>,
    body: Body,
) -> Result<Response, ApiError> {
    let body = api.transit.receive(body, "a transaction as JSON", BODY_BYTES_MAX).await?;
    let Query(query) = query?;
    let mut txn = parse(&body)?;
    check(&rights, &txn)?;
    let (mut leases, mut regex_bytes) = (BTreeSet::new(), 0);
    let mut new_users = NewUsers::default();
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        let Op::Put { key, value, lease } = op else { continue };
        let (prepared, bytes) =
            route_write::prepare_measured(&api, &rights, key, value.clone(), &mut new_users).await?;
        (*value, regex_bytes) = (prepared, regex_bytes + bytes);
        if regex_bytes > REGEX_BYTES_MAX {
            let what = "the compiled form of the transaction's regular expressions";
            let error = roo_kv::Error::TooLarge { what, bytes: regex_bytes, max: REGEX_BYTES_MAX };
            return Err(ApiError::from(error).hint("split it, or use ASCII classes such as [0-9a-z_] instead of \\w"));
        }
        leases.extend(*lease);
    }
    for id in leases {
        lease::takes(&api, &rights, id).await?;
    }

    steps.iter().for_each(|steps| steps.begin(&txn));
    let author = Author { rights: &rights, via: "txn", is_confirmed: query.confirm };
    let committed = commit::commit(&api, author, txn.clone()).await?;
    let outcome = &committed.outcome;
    steps.iter().for_each(|steps| steps.end(outcome.succeeded));

    let ops = if outcome.succeeded { &txn.success } else { &txn.failure };
    let results = ops.iter().zip(&outcome.results).map(|(op, result)| shown(&api, op, result)).collect();
    let written: Vec<&Key> = ops.iter().zip(&outcome.results).filter_map(written_key).collect();
    let warnings = route_write::warnings(&api, &rights, &committed, &written).await;
    let answer = TransactionResult { succeeded: outcome.succeeded, revision: outcome.revision.0, results, warnings };
    let response = (revision_header(outcome.revision), Json(answer)).into_response();
    Ok(match ops.iter().all(Op::is_read) {
        true => api.transit.send(response).await,
        false => api.transit.send_written(response, outcome.revision, outcome.succeeded).await,
    })
}

fn written_key<'a>((op, result): (&'a Op, &OpResult)) -> Option<&'a Key> {
    match (op, result) {
        (Op::Put { key, .. }, _) | (Op::Delete { key }, OpResult::Delete { existed: true }) => Some(key),
        _ => None,
    }
}

/// Whether the caller may do all of it, whichever branch will run.
fn check(rights: &Rights, txn: &Txn) -> Result<(), ApiError> {
    txn.compare.iter().try_for_each(|compare| rights.check_read(compare.key.as_str()))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
        Op::Get { key } => rights.check_read(key.as_str()),
        Op::Put { key, .. } | Op::Delete { key } => rights.check_write(key.as_str()),
        Op::DeletePrefix { prefix } => rights.check_write(prefix),
        Op::GetPrefix { prefix, .. } => rights.check_read(prefix),
    })
}

fn parse(body: &[u8]) -> Result<Txn, ApiError> {
    let document: Transaction = json::parse(body).map_err(|error| {
        bad(format!("invalid transaction: {error}"))
            .hint("a transaction is a JSON object with the lists `compare`, `success` and `failure`")
    })?;
    // Before the routes in it are validated, which costs far more than counting them.
    let count = document.compare.len().max(document.success.len()).max(document.failure.len());
    if count > roo_kv::TXN_OPS_MAX {
        return Err(roo_kv::Error::TooManyOps { count, max: roo_kv::TXN_OPS_MAX }.into());
    }
    let ops = |forms: Vec<Operation>| forms.into_iter().map(op).collect::<Result<Vec<_>, _>>();
    Ok(Txn {
        compare: document.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: ops(document.success)?,
        failure: ops(document.failure)?,
    })
}

fn compare(form: Comparison) -> Result<Compare, ApiError> {
    let key = key::canonical(form.key)?;
    let compares_value = form.value.is_some() || form.text.is_some();
    if compares_value {
        key::comparable(&key)?;
    }
    let value = match (form.value, form.text) {
        (None, None) => None,
        (value, text) => Some(Fact::Value(bytes(value, text)?)),
    };
    let given = [
        value,
        form.version.map(Fact::Version),
        form.create_revision.map(|revision| Fact::CreateRevision(Revision(revision))),
        form.mod_revision.map(|revision| Fact::ModRevision(Revision(revision))),
        form.lease.as_deref().map(lease_fact).transpose()?,
    ];
    let mut facts = given.into_iter().flatten();
    let test = match (form.exists, facts.next(), facts.next()) {
        (None, Some(fact), None) => Test::Fact { operator: form.operator.into(), fact },
        (Some(exists), None, None) if form.operator == store::Operator::Equal => {
            Test::Expect(if exists { Expect::Present } else { Expect::Absent })
        }
        (Some(_), None, None) => return Err(bad("`exists` has no operator")),
        _ => {
            return Err(bad(format!("the comparison of `{key}` must have exactly one condition")).hint(
                "one of `exists`, `value` (base64), `text`, `version`, `create_revision`, `mod_revision`, `lease`",
            ));
        }
    };
    Ok(Compare { key, test })
}

/// `""`: on no lease.
fn lease_fact(text: &str) -> Result<Fact, ApiError> {
    Ok(Fact::Lease(if text.is_empty() { None } else { Some(lease::id(text)?) }))
}

fn op(form: Operation) -> Result<Op, ApiError> {
    Ok(match form {
        Operation::Get { key } => Op::Get { key: key::canonical(key)? },
        Operation::GetPrefix { limit: Some(0), .. } => return Err(bad("`limit` must be at least 1")),
        Operation::GetPrefix { prefix, limit } => {
            let max = u32::try_from(PAGE_ENTRIES_MAX).unwrap_or(u32::MAX);
            Op::GetPrefix { prefix, limit: limit.unwrap_or(LIMIT_DEFAULT).min(max) }
        }
        Operation::Put { key, value, text, lease } => {
            let key = key::canonical(key)?;
            let value = bytes(value, text)?;
            key::writable(&key)?;
            Op::Put { key, value, lease: lease.as_deref().map(lease::id).transpose()? }
        }
        Operation::Delete { key } => {
            let key = key::canonical(key)?;
            key::writable(&key)?;
            Op::Delete { key }
        }
        Operation::DeletePrefix { prefix } => {
            key::sweepable(&prefix)?;
            Op::DeletePrefix { prefix }
        }
    })
}

/// A value, in base64 or as text.
fn bytes(value: Option<String>, text: Option<String>) -> Result<Bytes, ApiError> {
    match (value, text) {
        (Some(mut value), None) => {
            // `base64` wraps its output.
            value.retain(|c| !matches!(c, '\r' | '\n'));
            let invalid = |_| {
                bad("`value` is not valid base64")
                    .hint("use standard base64 with padding, or give plain text as `text`")
            };
            STANDARD.decode(&value).map(Bytes::from).map_err(invalid)
        }
        (None, Some(text)) => Ok(Bytes::from(text)),
        (None, None) => Err(bad("a value is missing").hint("give `value` in base64, or `text`")),
        (Some(_), Some(_)) => Err(bad("both `value` and `text` are given").hint("give one of them")),
    }
}

fn shown(api: &RoutesApi, op: &Op, result: &OpResult) -> OperationResult {
    match (op, result) {
        (Op::Get { key }, OpResult::Get(entry)) => {
            OperationResult::Get { key: key.to_string(), entry: entry.as_ref().map(|entry| facts(api, key, entry)) }
        }
        (Op::GetPrefix { prefix, .. }, OpResult::GetPrefix { entries, more }) => {
            let entries = entries.iter().map(|(key, entry)| facts(api, key, entry)).collect();
            OperationResult::GetPrefix { prefix: prefix.clone(), entries, more: *more }
        }
        (Op::Put { key, .. }, _) => OperationResult::Put { key: key.to_string() },
        (Op::Delete { key }, OpResult::Delete { existed }) => {
            OperationResult::Delete { key: key.to_string(), deleted: u64::from(*existed) }
        }
        (Op::DeletePrefix { prefix }, OpResult::DeletePrefix { deleted }) => {
            OperationResult::DeletePrefix { prefix: prefix.clone(), deleted: *deleted }
        }
        // A result always fits its step.
        _ => OperationResult::Unknown,
    }
}

fn bad(message: impl Into<String>) -> ApiError {
    ApiError::bad_request("bad-txn", message)
}

#[cfg(test)]
mod tests {
    use roo_kv::LeaseId;

    use super::*;
    use crate::api::Scope;

    fn refused(text: &str) -> &'static str {
        parse(text.as_bytes()).err().map(|error| error.code).unwrap_or("nothing")
    }

    #[test]
    fn a_document_becomes_a_transaction() {
        let txn = parse(
            br#"{"compare": [{"key": "a", "text": "x"}, {"key": "a", "operator": ">", "mod_revision": 3},
                             {"key": "b", "exists": false}, {"key": "a", "operator": "!=", "lease": ""}],
                 "success": [{"op": "put", "key": "b", "value": "AAE=", "lease": "1f"}, {"op": "get-prefix", "prefix": "a"}],
                 "failure": [{"op": "delete", "key": "a"}, {"op": "delete-prefix", "prefix": "c/"}, {"op": "get", "key": "d"}]}"#,
        )
        .expect("a transaction");
        let tests: Vec<Test> = txn.compare.into_iter().map(|compare| compare.test).collect();
        assert_eq!(
            tests,
            [
                Test::Fact { operator: Operator::Equal, fact: Fact::Value(Bytes::from_static(b"x")) },
                Test::Fact { operator: Operator::Greater, fact: Fact::ModRevision(Revision(3)) },
                Test::Expect(Expect::Absent),
                Test::Fact { operator: Operator::NotEqual, fact: Fact::Lease(None) },
            ]
        );
        let key = |name: &str| name.parse().expect("a key");
        let value = Bytes::from_static(&[0, 1]);
        let put = Op::Put { key: key("b"), value, lease: Some(LeaseId(0x1f)) };
        assert_eq!(txn.success, [put, Op::GetPrefix { prefix: "a".to_owned(), limit: LIMIT_DEFAULT }]);
        let sweep = Op::DeletePrefix { prefix: "c/".to_owned() };
        assert_eq!(txn.failure, [Op::Delete { key: key("a") }, sweep, Op::Get { key: key("d") }]);
        assert_eq!(parse(b"{}").ok(), Some(Txn::default()));
    }

    #[test]
    fn route_keys_are_checked_and_spelled_as_in_a_put() {
        let route = |origin: &str, to: &str| {
            format!(r#"{{"success": [{{"op": "put", "key": "com.roo.host:{origin}", "text": "{to}"}}]}}"#)
        };
        let txn = parse(route("A.Example:443:https", "http://127.0.0.1:1").as_bytes()).expect("a transaction");
        assert!(matches!(&txn.success[..], [Op::Put { key, .. }] if key.as_str() == "com.roo.host:a.example:https"));
        assert_eq!(refused(&route("a..example:https", "http://127.0.0.1:1")), "bad-origin");
    }

    #[test]
    fn what_belongs_to_roo_is_refused() {
        for text in [
            r#"{"success": [{"op": "put", "key": "com.roo.ca", "text": "x"}]}"#,
            r#"{"failure": [{"op": "delete", "key": "com.roo.ca"}]}"#,
            r#"{"success": [{"op": "delete-prefix", "prefix": ""}]}"#,
            r#"{"success": [{"op": "delete-prefix", "prefix": "com.r"}]}"#,
            r#"{"success": [{"op": "delete-prefix", "prefix": "com.roo.cache:"}]}"#,
            r#"{"compare": [{"key": "com.roo.acme.answer:x", "operator": "<", "text": "m"}]}"#,
        ] {
            assert_eq!(refused(text), "reserved-key", "{text}");
        }
        for text in [
            r#"{"success": [{"op": "delete-prefix", "prefix": "com.roo.host:"}]}"#,
            r#"{"success": [{"op": "delete-prefix", "prefix": "com.roost"}]}"#,
            r#"{"compare": [{"key": "com.roo.lock:x", "exists": true}]}"#,
        ] {
            assert!(parse(text.as_bytes()).is_ok(), "{text}");
        }
    }

    #[test]
    fn every_step_needs_its_right() {
        let under = |prefix: &str| Scope::of(&[prefix.to_owned()]);
        let rights = Rights::within("ci", under("a/"), under("a/b/"));
        let allowed = |text: &str| check(&rights, &parse(text.as_bytes()).expect("a transaction")).is_ok();
        for (text, expected) in [
            (r#"{"compare": [{"key": "a/x", "exists": true}], "success": [{"op": "get", "key": "a/x"}]}"#, true),
            (r#"{"compare": [{"key": "x", "exists": true}]}"#, false),
            (r#"{"failure": [{"op": "get", "key": "x"}]}"#, false),
            (r#"{"success": [{"op": "put", "key": "a/b/x", "text": ""}, {"op": "delete", "key": "a/b/y"}]}"#, true),
            (r#"{"success": [{"op": "get-prefix", "prefix": "a/x"}]}"#, true),
            (r#"{"success": [{"op": "get-prefix", "prefix": "a"}]}"#, false),
            (r#"{"failure": [{"op": "put", "key": "a/x", "text": ""}]}"#, false),
            (r#"{"success": [{"op": "delete-prefix", "prefix": "a/b/"}]}"#, true),
            (r#"{"success": [{"op": "delete-prefix", "prefix": "a/"}]}"#, false),
        ] {
            assert_eq!(allowed(text), expected, "{text}");
        }
    }

    #[test]
    fn an_error_names_the_step_and_its_field() {
        for (step, expected) in [
            (r#"{"key": 1, "op": "get"}"#, "`success[0].key`: expected a string"),
            (r#"{"op": "get-prefix", "prefix": "a", "limit": 5.5}"#, "`success[0].limit`: expected a whole number"),
            (r#"{"op": "delet", "key": "a"}"#, "`success[0].op`: unknown value `delet`; did you mean `delete`?"),
            (r#"{"op": 1, "key": "a"}"#, "`success[0].op`: expected a string"),
            (r#"{"op": "put", "key": "a", "txt": ""}"#, "unknown field `txt`; did you mean `text`?"),
            (r#"{"op": "delete"}"#, "`success[0]`: missing field `key`"),
            (r#"{"op": "delete", "key": "a", "prefix": "a"}"#, "`success[0]`: this `op` takes no `prefix`"),
        ] {
            let body = format!(r#"{{"success": [{step}]}}"#);
            let error = json::parse::<Transaction>(body.as_bytes()).err().map(|error| error.to_string());
            assert!(error.as_ref().is_some_and(|error| error.contains(expected)), "{step}: {error:?}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_refused() {
        for text in [
            "",
            r#"{"sucess": []}"#,
            r#"{"success": [{"op": "put", "key": "a"}]}"#,
            r#"{"success": [{"op": "put", "key": "a", "text": "b", "value": "Yg=="}]}"#,
            r#"{"success": [{"op": "put", "key": "a", "value": "?"}]}"#,
            r#"{"success": [{"op": "append", "key": "a"}]}"#,
            r#"{"success": [{"op": "get", "key": "a", "limit": 1}]}"#,
            r#"{"success": [{"op": "get-prefix", "prefix": "a", "limit": 0}]}"#,
            r#"{"compare": [{"key": "a"}]}"#,
            r#"{"compare": [{"key": "a", "version": 1, "exists": true}]}"#,
            r#"{"compare": [{"key": "a", "version": 1, "mod_revision": 2}]}"#,
            r#"{"compare": [{"key": "a", "operator": "like", "text": "b"}]}"#,
            r#"{"compare": [{"key": "a", "operator": ">", "exists": true}]}"#,
        ] {
            assert_eq!(refused(text), "bad-txn", "{text}");
        }
        assert_eq!(refused(r#"{"success": [{"op": "get", "key": ""}]}"#), "bad-key");
        assert_eq!(refused(r#"{"success": [{"op": "put", "key": "a", "text": "", "lease": "x"}]}"#), "bad-lease");
    }
}
