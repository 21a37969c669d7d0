//! The host `*`, and named policies with `hosts`.

use super::*;

async fn expect(node: &Node, host: &str, status: u16) -> Result<()> {
    until(&format!("{host} answers {status}"), async || {
        let answer = api::send(node.http, api::request(Method::GET, host, "/", "")).await?;
        ensure!(answer.status == status, "{answer:?}");
        Ok(())
    })
    .await
}

/// The CLI with a token that may read and write all routes and policies, but is no administrator.
async fn scoped<'a>(context: &'a Context, node: &Node) -> Result<Cli<'a>> {
    let definition = json!({ "name": "team", "read": [""], "write": [""] }).to_string();
    let created = node.api.call(Method::POST, "/roo/v1/tokens", definition).await?.json()?;
    let team = Cli::new(context, &node.api).with("ROO_TOKEN", created["token"].as_str().unwrap_or_default());
    until("the token is accepted", async || team.run("route ls", 0).await).await?;
    Ok(team)
}

#[tokio::test]
async fn unknown_hosts_get_one_internal_certificate_and_only_an_administrator_routes_them() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").secret()?).await?;
    let (roo, team) = (Cli::new(&context, &node.api), scoped(&context, &node).await?);
    roo.run("route add * --respond gone --respond-status 410", 0).await?;
    roo.pipe("routes: {'*:http': {respond: {status: 410}}}", "apply -", 0).await?;
    for line in ["route add */x 127.0.0.1:9", "route rm *:http", "route pause *"] {
        contains(&team.run(line, 1).await?, &["the host `*` needs `--admin`"])?;
    }
    team.run(&format!("route add *:{}:tcp 127.0.0.1:9", crate::support::ports::free_address()?.port()), 0).await?;
    for flag in ["--domains-ask /ask", "--certificate-issuer acme"] {
        contains(&roo.run(&format!("route add * 127.0.0.1:9 {flag}"), 2).await?, &["`*`"])?;
    }

    let (https, name) = (node.https_client().await?, roo_proxy::CATCH_ALL_CERTIFICATE);
    until("the internal certificate is served", async || {
        ensure!(https.send(node.https, name, api::request(Method::GET, "a.example", "/", "")).await?.status == 410);
        Ok(())
    })
    .await?;
    let mut series = Vec::new();
    for number in 0..20 {
        let host = format!("n{number}.example");
        expect(&node, &host, 410).await?;
        let refused = https.connect(node.https, &host, &[]).await.err().map(|error| format!("{error:#}"));
        contains(&refused.unwrap_or_default(), &[name])?;
        series.push(node.api.get("/metrics").await?.text());
    }
    ensure!(series.iter().all(|metrics| !metrics.contains(".example")));
    let certificates = roo.json("cert ls --json").await?.to_string();
    ensure!(certificates.contains(name) && !certificates.contains(".example"), "{certificates}");
    let explained = roo.json("route explain https://other.example/ --json").await?;
    ensure!(
        explained["route"]["rule"] == "catch-all" && explained["certificate"].to_string().contains(name),
        "{explained}"
    );
    Ok(())
}

#[tokio::test]
async fn a_policy_with_hosts_is_shown_and_is_for_administrators() -> Result<()> {
    let context = Context::new();
    let plan = Start::new(&context, "node").secret()?;
    let mut node = start(plan.clone()).await?;
    let (roo, team) = (Cli::new(&context, &node.api), scoped(&context, &node).await?);
    roo.run("route add a.home.test:http --respond a", 0).await?;
    let add = format!("policy add login --hosts *.home.test --except pub.home.test --basic-auth {ANN}");
    contains(&team.run(&add, 1).await?, &["`hosts`", "--admin"])?;
    contains(&roo.run(&add, 0).await?, &["used by 1 route"])?;
    for host in ["later.home.test", "pub.home.test"] {
        team.run(&format!("route add {host}:http --respond a --no-auth"), 0).await?;
    }
    for line in ["policy add login --compress", "policy unset login hosts except", "policy rm login"] {
        contains(&team.run(line, 1).await?, &["`hosts`", "--admin"])?;
    }
    contains(&team.pipe("policies: {login: {compress: true}}", "apply - --adopt --yes", 1).await?, &["`hosts`"])?;

    ensure!(roo.run("route ls", 0).await?.matches("policy:login").count() == 2);
    contains(&roo.run("route explain http://a.home.test/", 0).await?, &["the policy login applies"])?;
    contains(&roo.run("policy show login", 0).await?, &["a.home.test:http later.home.test:http"])?;
    roo.run("route add id.home.test:http 127.0.0.1:9", 0).await?;
    let sso = roo.run("policy add sso --hosts id.home.test --forward-auth http://127.0.0.1:9/check", 0).await?;
    contains(&sso, &["add id.home.test to the policy's `except`"])?;

    node.stop().await?;
    let node = start(plan).await?;
    for (host, status) in [("a.home.test", 401), ("later.home.test", 401), ("pub.home.test", 200)] {
        expect(&node, host, status).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_write_names_the_covered_routes_that_it_closes_and_asks_before_it_opens_any() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let (roo, bob) = (Cli::new(&context, &node.api), ANN.replace("ann", "bob"));
    roo.run("route add a.test:http --respond a", 0).await?;
    roo.run(&format!("route add own.test:http --respond a --basic-auth {bob}"), 0).await?;
    let add = format!("policy add login --hosts * --basic-auth {ANN}");
    contains(&roo.run(&add, 0).await?, &["route own.test:http is closed"])?;
    roo.run(&format!("{add} --except own.test"), 0).await?;

    let before = revisions(&node).await?;
    let opens = "route a.test:http would lose basic authentication";
    for (line, question) in [
        ("policy set login except=own.test,a.test", opens),
        ("policy add login --hosts b.test --compress", opens),
        ("policy rm login", opens),
        ("policy set login except=own.test,*/api", "would lose basic authentication (auth.basic) for */api"),
    ] {
        contains(&roo.at_terminal("n\n", line, 1).await?, &[question])?;
    }
    let file = |hosts: &str| format!("policies: {{login: {{hosts: {hosts}, auth: {{basic: '{ANN}'}}}}}}");
    contains(&roo.pipe(&file("b.test"), "apply - --adopt", 1).await?, &["route a.test:http would lose"])?;
    contains(&roo.pipe(&file("'*'"), "apply - --adopt --dry-run", 0).await?, &["route own.test:http is closed"])?;
    ensure!(revisions(&node).await? == before);
    expect(&node, "a.test", 401).await?;

    let closing = json!({ "respond": "a", "auth": { "basic": bob } }).to_string();
    let validated = node.api.call(Method::POST, "/roo/v1/validate/b.test:http", closing).await?.json()?;
    ensure!(validated["closes"][0].is_string() && validated["closes"] == validated["weakens"], "{validated}");

    // As a script does it.
    roo.pipe("another password", "policy add login --basic-auth-user ann", 0).await?;
    let policy = &roo.json("policy show login --json").await?["policy"];
    ensure!(policy["hosts"] == json!(["*"]) && policy["except"] == json!(["own.test"]), "{policy}");
    contains(&roo.run("policy rm login", 1).await?, &["route a.test:http would lose basic authentication", "--yes"])?;
    expect(&node, "a.test", 401).await?;
    roo.run("policy add small --hosts * --compress", 0).await?;
    roo.run("policy rm small", 0).await?;
    let removed = roo.run("policy rm login --force", 0).await?;
    contains(&removed, &["route a.test:http no longer has basic authentication"])?;
    expect(&node, "a.test", 200).await
}

#[tokio::test]
async fn no_write_leaves_a_policy_with_hosts_but_no_settings() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    roo.run("route add a.test:http --respond a", 0).await?;
    roo.run(&format!("policy add login --hosts * --except b.test --basic-auth {ANN}"), 0).await?;
    let before = revisions(&node).await?;
    let keeping = "policy set login except=b.test,a.test/hook";
    contains(&roo.run("policy add login --except a.test/hook", 2).await?, &[keeping])?;
    contains(&roo.run("policy add login --hosts a.test", 2).await?, &["roo policy set login hosts=a.test"])?;
    let file = "policies: {login: {hosts: '*'}}";
    for refusal in [
        roo.run("policy unset login auth --yes", 2).await?,
        roo.pipe(file, "apply - --adopt --yes", 2).await?,
        node.api.call(Method::PUT, "/roo/v1/policies/login", r#"{"hosts": "*"}"#).await?.text(),
    ] {
        contains(&refusal, &["but no settings", "roo policy set"])?;
    }
    ensure!(revisions(&node).await? == before);
    roo.run(&format!("{} --yes", keeping.replace('\'', "")), 0).await?;
    expect(&node, "a.test", 401).await?;
    let hook = api::send(node.http, api::request(Method::GET, "a.test", "/hook", "")).await?;
    ensure!(hook.status == 200, "{hook:?}");
    Ok(())
}

#[tokio::test]
async fn a_write_that_derives_too_many_rules_from_a_route_is_refused() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    let policy = |number: u8, hosts: &str| json!({"hosts": hosts, "except": [format!("*/p{number}"), format!("10.{number}.0.0/16")], "compress": true});
    let file = |count: u8| {
        json!({"policies": Value::from_iter((0..count).map(|it| (format!("p{it}"), policy(it, "*"))))}).to_string()
    };
    let refusal = ["would derive 36 rules", "more than 32"];
    contains(&roo.pipe(&file(8), "apply -", 2).await?, &refusal)?;
    roo.pipe(&file(7), "apply -", 0).await?;
    let put = async |hosts| node.api.call(Method::PUT, "/roo/v1/policies/p7", policy(7, hosts).to_string()).await;
    contains(&put("a.test").await?.text(), &refusal)?;

    // The eighth policy can also reach a route by its name.
    roo.pipe(&file(7).replace(r#""hosts":"*""#, r#""hosts":"a.test""#), "apply - --yes", 0).await?;
    ensure!(put("b.test").await?.status == 200);
    roo.run("route add a.test:http --respond a", 0).await?;
    contains(&roo.run("route add a.test:http/;b --respond a --policy p7", 2).await?, &refusal)?;
    contains(
        &roo.pipe("routes: {'a.test:http/;b': {respond: a, policies: p7}}", "apply - --name b", 2).await?,
        &refusal,
    )
}

#[tokio::test]
async fn a_deny_list_hides_no_warning_and_a_write_reports_a_route_that_admits_nobody() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    roo.run("policy add block --hosts * --deny-client 192.0.2.0/24", 0).await?;
    roo.run(&format!("route add a.test:http/admin 127.0.0.1:9 --basic-auth {ANN}"), 0).await?;
    contains(&roo.run("route add a.test:http/admin/reports 127.0.0.1:9", 0).await?, &["keeps the protection of"])?;
    roo.run(&format!("route add db.test:{}:tcp 127.0.0.1:9", node.https.port()), 0).await?;
    contains(&roo.run("status", 0).await?, &["is open, but leads to the same service"])?;

    roo.run("policy add office --allow-client 10.0.0.0/8", 0).await?;
    roo.run("route add b.test:http --respond b --policy office --allow-client 10.1.0.0/16", 0).await?;
    contains(&roo.run("policy set office allow_clients=10.2.0.0/16 --yes", 0).await?, &["b.test:http admits nobody"])
}

#[tokio::test]
async fn a_write_status_and_doctor_report_the_same_findings() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").secret()?).await?;
    let (roo, team) = (Cli::new(&context, &node.api), scoped(&context, &node).await?);
    let tcp = format!("db.home.test:{}:tcp", node.https.port());
    let sso = "--oidc-issuer http://127.0.0.1:9 --oidc-client-id a --oidc-client-secret b --oidc-allow any";
    let mut expected = Vec::new();
    for (line, finding) in [
        (
            "policy add login --hosts *.home.test --except */healthz --forward-auth http://127.0.0.1:7/check"
                .to_owned(),
            "has */healthz in `except`",
        ),
        ("route add id.home.test:http 127.0.0.1:7".to_owned(), "serves the login service of the policy login"),
        (format!("route add {tcp} 127.0.0.1:8 --terminate-tls"), "without the login of the policy login"),
        ("policy add typo --hosts compose.yaml --compress".to_owned(), "policy typo has compose.yaml in `hosts`"),
        (format!("route add plain.test:http --respond a {sso}"), "single sign-on needs HTTPS"),
        ("route add a.test:http/;canary --respond a --weight 10".to_owned(), "gets all requests that it matches"),
    ] {
        contains(&roo.run(&line, 0).await?, &[finding])?;
        expected.push(finding);
    }
    // The first one has ended with the first route.
    for report in [roo.run("status", 0).await?, node.api.get("/roo/v1/doctor?skip=dns").await?.text()] {
        contains(&report, &expected[1..])?;
        ensure!(!report.contains(expected[0]), "{report}");
    }
    let other = tcp.replace("db.", "app.");
    contains(&team.run(&format!("route add {other} 127.0.0.1:8"), 1).await?, &["only an administrator"])?;
    contains(
        &team.pipe(&format!("routes: {{'{other}': '127.0.0.1:8'}}"), "apply -", 1).await?,
        &["only an administrator"],
    )?;
    team.run(&format!("route add {} 127.0.0.1:8", tcp.replace(".home", "")), 0).await.map(drop)
}

#[tokio::test]
async fn every_write_and_the_status_warn_of_an_exception_that_a_rewrite_leaves() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").secret()?).await?;
    let roo = Cli::new(&context, &node.api);
    let warning = ["keeps the policy login for /healthz, which leads to /actuator"];

    let route = json!({ "to": "http://127.0.0.1:9", "rewrite": { "from": "^/healthz$", "to": "/actuator" } });
    let policy = json!({ "hosts": "*", "except": "a.test/healthz", "auth": { "basic": ANN } });
    let file = json!({ "routes": { "a.test:http": route }, "policies": { "login": policy } });
    contains(&roo.pipe(&file.to_string(), "apply - --yes", 0).await?, &warning)?;
    expect(&node, "a.test", 401).await?;

    for (method, path, body) in [
        (Method::PUT, "/roo/v1/policies/login", &policy),
        (Method::POST, "/roo/v1/validate-policy/login", &policy),
        (Method::POST, "/roo/v1/validate/a.test:http", &route),
        (Method::PUT, "/roo/v1/kv/com.roo.host:a.test:http", &route),
    ] {
        contains(&node.api.call(method, path, body.to_string()).await?.text(), &warning)?;
    }
    contains(&node.api.get("/roo/v1/status").await?.text(), &warning)
}
