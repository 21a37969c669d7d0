//! Checks the messages between nodes against the samples in `tests/fixtures/topics`, whose README explains them.
//!
//! The types of a topic are private to its module. So that module's test calls [`check`], and the test here fails for a module
//! that serves a topic without doing so.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The calls that serve a topic, up to the topic's argument.
const SERVING_CALLS: [&str; 3] = [".serve_calls(", "calls::serve(monitor,", "calls::serve_json(monitor,"];

#[derive(Deserialize)]
struct Samples {
    requests: Vec<Value>,
    responses: Vec<Value>,
}

impl Samples {
    fn of(topic: &str) -> Samples {
        let name = format!("tests/fixtures/topics/{}.json", topic.replace('/', "-"));
        let text = std::fs::read_to_string(crate_folder().join("..").join(&name));
        let text = text.unwrap_or_else(|_| panic!("the topic {topic} has no sample; add {name}"));

        let samples: Samples = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(!samples.requests.is_empty() && !samples.responses.is_empty(), "{name} needs a request and a response");
        samples
    }
}

fn crate_folder() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// For a topic whose messages are in postcard. An empty message is `()`.
pub(crate) fn check<Request, Response>(topic: &str)
where
    Request: Serialize + DeserializeOwned,
    Response: Serialize + DeserializeOwned,
{
    check_with(topic, check_postcard::<Request>, check_postcard::<Response>);
}

/// For a topic whose messages are in JSON.
pub(crate) fn check_json<Request, Response>(topic: &str)
where
    Request: Serialize + DeserializeOwned,
    Response: Serialize + DeserializeOwned,
{
    check_with(topic, check_json_sample::<Request>, check_json_sample::<Response>);
}

type CheckSample = fn(&Value) -> Result<(), String>;

fn check_with(topic: &str, request: CheckSample, response: CheckSample) {
    let samples = Samples::of(topic);

    let mut errors = String::new();
    for (list, samples, check) in [("requests", samples.requests, request), ("responses", samples.responses, response)]
    {
        for (index, sample) in samples.iter().enumerate() {
            if let Err(error) = check(sample) {
                let _ = writeln!(errors, "{topic} {list}[{index}]: {error}");
            }
        }
    }
    assert!(errors.is_empty(), "\n{errors}If a released message must change, add a topic.");
}

fn check_postcard<T: Serialize + DeserializeOwned>(sample: &Value) -> Result<(), String> {
    let Some(stored) = sample["postcard"].as_str() else {
        let message = T::deserialize(&sample["json"]).map_err(|error| error.to_string())?;
        return Err(format!("add \"postcard\": \"{}\"", encode(&message)?));
    };

    let bytes = from_hex(stored).ok_or("`postcard` is not hexadecimal")?;
    let message: T = postcard::from_bytes(&bytes).map_err(|error| format!("it cannot be decoded: {error}"))?;
    let written = encode(&message)?;
    if written != stored {
        return Err(format!("it is now written as {written}"));
    }

    // Two fields of one type may have changed places, which only their values show.
    sample.get("json").map_or(Ok(()), |expected| compare(&message, expected))
}

fn check_json_sample<T: Serialize + DeserializeOwned>(sample: &Value) -> Result<(), String> {
    let message = T::deserialize(&sample["json"]).map_err(|error| format!("it cannot be decoded: {error}"))?;
    compare(&message, &sample["json"])
}

fn compare(message: &impl Serialize, expected: &Value) -> Result<(), String> {
    let read = json!(message);
    if read == *expected { Ok(()) } else { Err(format!("it is now read as {read}")) }
}

/// In postcard, as hexadecimal text.
fn encode(message: &impl Serialize) -> Result<String, String> {
    postcard::to_vec(message).map(hex::encode).map_err(|error| error.to_string())
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|start| u8::from_str_radix(text.get(start..start + 2)?, 16).ok()).collect()
}

fn source_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a folder of sources") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// The constants that `source` serves as topics, and does not pass to a check.
fn unchecked_topics(source: &str) -> Vec<String> {
    // rustfmt breaks a long call into lines, and adds a comma after its last argument.
    let code = source.split_whitespace().collect::<String>().replace(",)", ")");
    let checks: Vec<&str> =
        code.split("topic_samples::check").skip(1).filter_map(|rest| rest.split(';').next()).collect();

    let arguments = SERVING_CALLS.iter().flat_map(|call| code.split(call).skip(1));
    let topics = arguments.filter_map(|arguments| arguments.split(',').next());
    topics
        .filter(|topic| !checks.iter().any(|check| check.ends_with(&format!(">({topic})"))))
        .map(str::to_owned)
        .collect()
}

#[test]
fn every_topic_is_checked_against_a_sample() {
    // One passes its caller's topic on, and the other is this file.
    const EXEMPT: [&str; 2] = ["monitor/calls.rs", "store/topic_samples.rs"];

    for file in source_files(&crate_folder().join("src")) {
        if !EXEMPT.iter().any(|exempt| file.ends_with(exempt)) {
            let unchecked = unchecked_topics(&std::fs::read_to_string(&file).expect("a source file"));
            assert!(
                unchecked.is_empty(),
                "{}: add a test that calls `topic_samples::check` for {unchecked:?}",
                file.display()
            );
        }
    }
}

#[test]
fn a_topic_without_a_check_is_found() {
    let source =
        "calls::serve(\n monitor, OLD, f); store.serve_calls(NEW, f); topic_samples::check::<(), u8>(\nOLD,\n);";
    assert_eq!(unchecked_topics(source), ["NEW"]);
}

#[test]
fn an_added_removed_or_moved_field_is_found() {
    #[derive(Serialize, Deserialize)]
    struct Moved {
        end: u8,
        start: u8,
    }

    let sample = json!({"postcard": "0102"});
    assert_eq!(check_postcard::<(u8, u8)>(&sample), Ok(()));
    assert!(check_postcard::<(u8, u8, bool)>(&sample).is_err());
    assert!(check_postcard::<u8>(&sample).is_err());
    assert!(check_postcard::<Moved>(&json!({"postcard": "0102", "json": {"start": 1, "end": 2}})).is_err());
}
