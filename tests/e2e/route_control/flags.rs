//! The policy flags of `roo route add`.

use std::process::Stdio;

use tokio::io::AsyncWriteExt;

use super::*;
use crate::support::context::roo_bin;
use crate::support::upstream::Upstream;

#[tokio::test]
async fn flags_and_documents_give_the_same_route() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node")).await?;
    for (flags, mut document) in [
        (
            "--priority -1 --match-exact --match-method GET,POST --match-header X-A:b --match-query v=2 --weight 5",
            json!({ "priority": -1, "weight": 5, "match": {
                "exact": "/p", "methods": ["GET", "POST"], "headers": { "X-A": "b" }, "query": { "v": "2" } } }),
        ),
        (
            "--match-regex ^/p/x --strip-prefix --rewrite-from ^/a --rewrite-to /b --redirect https://b.test{path} \
             --redirect-status 301 --redirect-from ^/old",
            json!({ "match": { "regex": "^/p/x" }, "strip_prefix": true, "rewrite": { "from": "^/a", "to": "/b" },
                "redirect": { "to": "https://b.test{path}", "status": 301, "from": "^/old" } }),
        ),
        (
            "--request-header A:1 --request-header-add B:1 --request-header-add B:2 --request-header-remove C \
             --response-header D:1 --response-header-add E:1 --response-header-remove F --hsts=1d --compress \
             --cors-origin https://b.test --cors-method PUT --cors-header G --cors-credentials --cors-max-age 1h",
            json!({ "hsts": { "max_age": "1d" }, "compress": true, "headers": {
                    "request": { "set": { "A": "1" }, "add": { "B": ["1", "2"] }, "remove": ["C"] },
                    "response": { "set": { "D": "1" }, "add": { "E": "1" }, "remove": ["F"] } },
                "cors": { "origins": ["https://b.test"], "methods": ["PUT"], "headers": ["G"], "credentials": true,
                    "max_age": "1h" } }),
        ),
        (
            "--allow-client 10.0.0.0/8 --deny-client 10.0.0.1 --rate-limit 100/m --rate-burst 5 --rate-by route \
             --rate-scope cluster --max-in-flight 9 --max-body 1MB",
            json!({ "allow_clients": ["10.0.0.0/8"], "deny_clients": ["10.0.0.1"], "max_in_flight": 9, "max_body_bytes": "1MB",
                "rate_limit": { "rate": "100/m", "burst": 5, "by": "route", "scope": "cluster" } }),
        ),
        (
            "--forward-auth http://localhost:9/a --forward-auth-copy-header X-User --jwt-jwks-url https://localhost:9/k \
             --jwt-issuer i --jwt-audience a --jwt-algorithm RS256 --jwt-claim sub=X-Sub --set auth.forward.timeout=2s",
            json!({ "auth": { "forward": { "url": "http://localhost:9/a", "copy_headers": ["X-User"], "timeout": "2s" },
                "jwt": { "jwks_url": "https://localhost:9/k", "issuer": "i", "audience": ["a"], "algorithms": ["RS256"],
                    "claims_to_headers": { "sub": "X-Sub" } } } }),
        ),
        (
            "--hash-by path --health-path /h --health-interval 7s --health-timeout 1s --health-rise 4 --health-fall 5 \
             --health-status 204 --slow-start 9s --maintenance=soon --error-pages http://localhost:9/{status} \
             --error-pages-status 404",
            json!({ "balance": "hash", "hash_by": "path", "slow_start": "9s", "maintenance": { "message": "soon" },
                "health": { "path": "/h", "interval": "7s", "timeout": "1s", "rise": 4, "fall": 5, "status": ["204"] },
                "error_pages": { "url": "http://localhost:9/{status}", "status": ["404"] } }),
        ),
        (
            "--sticky --health-tcp --hsts --maintenance",
            json!({ "sticky": true, "health": { "tcp": true }, "hsts": true, "maintenance": true }),
        ),
    ] {
        roo(&node, &format!("route add a.test:http/p localhost:9 --name n {flags}"), 0).await?;
        document["to"] = json!("http://localhost:9");
        let expected = call(&node.api, Method::POST, "validate/a.test:http/p;n", &document.to_string(), 200).await?;
        let stored = read(&node.api, "routes/a.test:http/p;n").await?;
        ensure!(stored["route"] == expected["route"], "{flags}: {stored} and {expected}");
    }
    roo(&node, "route add www.a.test:http --redirect http://a.test{path}", 0).await?;
    ensure!(expect(&node, "www.a.test/x", None, 302).await?.header("location") == "http://a.test/x");
    roo(&node, "route add a.test:http --compress", 2).await?;
    Ok(())
}

#[tokio::test]
async fn input_that_is_meant_for_another_tool_is_reported() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node")).await?;
    for (line, expected) in [
        ("a.test:http localhost:9 --timeout 5m", "--response-timeout"),
        ("a.test:80 localhost:9", "write http://a.test"),
        ("a.test:http localhost:9 --request-header X-Client:$remote_addr", "such as {client_ip}"),
        ("a.test:http unix:/run/app.sock", "--unix-upstreams"),
        ("a.test:http --redirect https://b.test/{path}", "two slashes"),
    ] {
        contains(&roo(&node, &format!("route add {line}"), 0).await?, &["warning", expected])?;
    }
    contains(&roo(&node, "route ls", 0).await?, &["redirect to https://b.test/{path}"])?;
    let placeholder = roo(&node, "route add c.test:http localhost:9 --request-header X-Client:{client_ip}", 0).await?;
    ensure!(!placeholder.contains("warning"), "{placeholder}");
    let yaml = call(&node.api, Method::PUT, "kv/com.roo.host:d.test:http", "to: http://localhost:9\n", 400).await?;
    contains(&yaml.to_string(), &["YAML", "roo apply"])?;
    let file = context.path("office.json");
    std::fs::write(&file, "// The office\n{}")?;
    contains(&roo(&node, &format!("policy add office --file {}", file.display()), 1).await?, &["line 1 is a comment"])?;
    roo(&node, "policy add spread --hash-by path", 0).await?;
    Ok(())
}

#[tokio::test]
async fn passwords_come_from_htpasswd_files_and_standard_input() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node")).await?;
    let upstream = Upstream::saying("hello").await?;
    let file = context.path("htpasswd");
    let add = format!("route add a.test:http {} --basic-auth-file {}", upstream.url(), file.display());
    std::fs::write(&file, "# nobody yet\n")?;
    contains(&roo(&node, &add, 2).await?, &["has no users"])?;
    std::fs::write(&file, format!("\u{feff}# staff\r\n\r\n{ANN} \r\n"))?;
    contains(&roo(&node, &add, 0).await?, &["(basic-auth)"])?;
    expect(&node, "a.test/", Some(AS_ANN), 200).await?;

    for (input, code) in [("\n", 2), ("password\r\n", 0)] {
        let mut command = tokio::process::Command::new(roo_bin());
        command.args(cli::with_timeout(["route", "add", "b.test:http", &upstream.url(), "--basic-auth-user", "ann"]));
        command.env_clear().env("ROO_ADDR", node.api.address.to_string());
        let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        child.stdin.take().expect("it is piped").write_all(input.as_bytes()).await?;
        let output = child.wait_with_output().await?;
        ensure!(output.status.code() == Some(code), "{}", cli::text(&output));
    }
    contains(&read(&node.api, "kv/com.roo.host:b.test:http").await?.to_string(), &["ann:$2"])?;
    expect(&node, "b.test/", Some(AS_ANN), 200).await?;
    expect(&node, "b.test/", None, 401).await?;
    Ok(())
}
