//! Reading files: errors with their line, variables, spellings and the JSON Schema.

use super::*;

const GOOD: &str = "routes:\n  good.test: 127.0.0.1:9\n";

#[tokio::test]
async fn one_bad_entry_changes_nothing_and_is_named_with_its_line() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let (roo, offline) = (Cli::new(&context, &node.api).with("EMPTY", ""), Cli::offline(&context));
    for (rest, line, message) in [
        ("  a.test:\n    to: 127.0.0.1:9\n    compres: true", 5, "Did you mean compress?"),
        ("  a.test:\n    to: 127.0.0.1:9\n    rate_limit:\n      - 5/s\n      - rate: often", 7, "often"),
        ("  a.test:\n    balance: latency\n    to: ftp://a", 5, "ftp://a"),
        ("  a.test:\n    to: 127.0.0.1:9\n    ejection:\n      failures: many", 6, "many"),
        ("  a.test:\n    too: 127.0.0.1:9", 4, "is not a known field. Did you mean to?"),
        ("  a.test:\n    to: 127.0.0.1:9\n    tsl: {insecure: true}", 5, "is not a known field. Did you mean tls?"),
        ("  a.test:\n    respond: 403", 4, "set respond.status to 403"),
        ("  a.test:\n    respond: {body: 404}", 4, "set respond.status to 404"),
        ("  a..test: 127.0.0.1:9", 3, "a..test"),
        ("  a.test:", 3, "is empty"),
        ("  a.test:http:\n    to: 127.0.0.1:9\n    client_tls: {min_version: 1.3}", 5, "for https origins"),
        ("  good.test: 127.0.0.1:10", 3, "appears twice"),
        ("  https://good.test/: 127.0.0.1:10", 3, "the same rule as `good.test`"),
        ("  a.test:\n    allow_clients: []\n    allow_clients: [::/0]", 5, "appears twice"),
        ("  a.test: ${UNSET}", 3, "`UNSET` is not set"),
        ("  a.test: ${EMPTY}", 3, "`EMPTY` is not set or is empty"),
        ("  a.test: ${file:missing.txt}", 3, "no such file"),
        ("  a.test: {to: 127.0.0.1:9, auth: {jwt: {key: !env KEY}}}", 3, "tags"),
        ("  *.test: 127.0.0.1:9", 3, "in quotes"),
        ("  [a.test, b.test]: 127.0.0.1:9", 3, "not text"),
        ("polices: {}", 3, "did you mean `policies`?"),
        ("policies:\n  a: {to: 127.0.0.1:9}", 4, "is a field of routes only"),
        ("policies:\n  a: {auth: {basic: 'ann:hunter2'}}", 4, "auth.basic"),
    ] {
        roo.write("sites.yml", format!("{GOOD}{rest}\n"))?;
        for said in [roo.run("apply sites.yml", 2).await?, offline.run("check sites.yml", 1).await?] {
            contains(&said, &[&format!("sites.yml: line {line}"), message])?;
            ensure!(!said.contains("hunter2"), "{said}");
        }
    }
    let redacted = format!("{GOOD}  a.test: {{to: 127.0.0.1:9, auth: {{basic: 'ann:<redacted>'}}}}");
    contains(&roo.pipe(&redacted, "apply -", 2).await?, &["line 3", "there is none"])?;
    let twice = r#"{"routes": {"a.test": {"to": "127.0.0.1:9", "allow_clients": [], "allow_clients": ["::/0"]}}}"#;
    ensure!(node.api.call(Method::POST, "/roo/v1/apply", twice).await?.status == 400);
    ensure!(names(&node).await? == json!([]));
    Ok(())
}

#[tokio::test]
async fn every_spelling_of_a_file_gives_the_same_routes() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api).with("DOMAIN", "test").with("FAILURES", "3");
    let a = format!(
        "routes:\n  a.test:\n    to: 127.0.0.1:9\n    compress: true\n    ejection: {{failures: 3}}\n    auth: {{basic: '{ANN}'}}\n    \
         maintenance: {{message: 🔧}}\n"
    );
    let plain = format!("{a}  b.test: 127.0.0.1:9\n");
    roo.pipe(&plain, "apply -", 0).await?;
    let json = format!(
        "// Sites\n{{\n\t\"$schema\": \"roo.json\",\n\t\"routes\":{{\"b.test\":[\"127.0.0.1:9\"],\n\t\"a.test\": {{\"to\": \"127.0.0.1:9\", \
         \"compress\": true, \"maintenance\": {{\"message\": \"\\ud83d\\udd27\"}}, \"ejection\": {{\"failures\": 3.0}}, \
         \"auth\": {{\"basic\": [\"{ANN}\"]}},}}}}\n}}"
    );
    let variables = "x-base: &base {to: '127.0.0.1:${PORT:-9}'}\nroutes:\n  b.${DOMAIN}: *base\n  HTTPS://A.test/:\n    <<: *base\n    \
                     compress: yes\n    maintenance: {message: 🔧}\n    ejection: {failures: '${FAILURES}'}\n    \
                     auth:\n      basic: ${file:users.txt}";
    let utf16: Vec<u8> =
        format!("\u{feff}{}", plain.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    roo.write("utf16.yml", utf16)?;
    roo.write("sites.json", json)?;
    roo.write("documents.yml", format!("---\n{a}---\nroutes: {{b.test: 'http://127.0.0.1:9'}}\n---\n"))?;
    roo.write("nested/variables.yml", variables)?;
    roo.write("nested/users.txt", format!("{ANN}\r\n"))?;
    roo.write("split/a.yaml", &a)?;
    roo.write("split/b.json", r#"{"routes": {"b.test": "127.0.0.1:9"}}"#)?;
    for ignored in ["split/.#a.yaml", "split/a.yaml~", "split/README.md"] {
        roo.write(ignored, "not: [YAML")?;
    }
    for path in
        ["utf16.yml", "sites.json", "documents.yml", "nested/variables.yml", "split", "split/a.yaml -f split/b.json"]
    {
        contains(&roo.run(&format!("apply {path} --prune --exit-code"), 0).await?, &["2 unchanged"])?;
        contains(&roo.run(&format!("check {}", path.replace("-f", "")), 0).await?, &["a.test:https", "b.test:https"])?;
    }
    roo.write("split/c.yml", &a)?;
    contains(&roo.run("apply split", 2).await?, &["split/c.yml: line 2", "also in split/a.yaml, line 2"])
}

#[tokio::test]
async fn check_warns_of_an_excluded_canary_and_notes_an_inherited_password_and_a_missing_policy() -> Result<()> {
    let context = Context::new();
    let roo = Cli::offline(&context);
    let file = format!(
        "routes:\n  a.test: {{to: 127.0.0.1:9, auth: {{basic: '{ANN}'}}}}\n  a.test/api: 127.0.0.1:9\n  b.test: {{policies: staff}}"
    );
    contains(
        &roo.pipe(&file, "check -", 0).await?,
        &["note: route a.test:https/api/ keeps", "note: the policy `staff`"],
    )?;
    roo.pipe(&file, "check - --strict", 0).await?;

    let file = format!("{file}\n  a.test/;canary: {{to: 127.0.0.1:9, weight: 5, allow_clients: [10.0.0.0/8]}}");
    contains(&roo.pipe(&file, "check -", 0).await?, &["warning: route a.test:https/;canary gets no requests"])?;
    roo.pipe(&file, "check - --strict", 1).await.map(drop)
}

#[tokio::test]
async fn the_schema_accepts_every_field_and_refuses_typos() -> Result<()> {
    let context = Context::new();
    let schema = Cli::offline(&context).json("apply --schema").await?;
    let mut valid = vec![json!({
        "policies": { "office": { "allow_clients": ["192.0.2.0/24"], "headers": { "request": { "set": { "X-A": 1 } } } } },
        "routes": { "a.test": "localhost:3000", "b.test": ["a:1", { "url": "b:1", "weight": 5 }], "c.test": { "client_tls": { "min_version": 1.3 } } },
        "x-base": {},
    })];
    for field in roo_route::fields::root().children() {
        valid.extend(
            field.examples().into_iter().map(|example| json!({ "routes": { "a.test": { field.name(): example } } })),
        );
    }
    let invalid = [
        json!({ "route": {} }),
        json!({ "routes": { "a.test": { "compres": true } } }),
        json!({ "routes": { "a.test": { "cors": { "origins": "*", "maxage": 1 } } } }),
        json!({ "policies": { "a": { "to": "a:1" } } }),
    ];
    std::fs::write(context.path("cases.json"), json!([schema, valid, invalid]).to_string())?;
    let script = "import json, sys, jsonschema
schema, valid, invalid = json.load(open(sys.argv[1]))
jsonschema.Draft7Validator.check_schema(schema)
validator = jsonschema.Draft7Validator(schema)
for file in valid: validator.validate(file)
for file in invalid: assert not validator.is_valid(file), file";
    let output = Command::new(crate::support::process::python())
        .args(["-c", script])
        .arg(context.path("cases.json"))
        .output()
        .await?;
    ensure!(output.status.success() && valid.len() > 30, "{}", cli::text(&output));
    Ok(())
}
