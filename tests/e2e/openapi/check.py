"""`check.py API HTTP TOKEN`: compares a node's OpenAPI document with the node and the manual."""

import re
import sys
from pathlib import Path

import scenario
from node import CheckedNode, until
from openapi_spec_validator import OpenAPIV31SpecValidator

ROOT = Path(__file__).resolve().parents[3]


def sample(path):
    return re.sub(r"\{\w+\}", "x", path)


def check_routes(node):
    """The node names the methods of each path. A unit test of the router finds paths that are not documented."""
    for path, item in node.document["paths"].items():
        response, _ = node.send("TRACE", sample(path), headers={"Authorization": f"Bearer {node.token}"})
        served = set(re.findall(r"\w+", response.getheader("allow", "").lower())) - {"head"}
        node.expect(served == set(item) - {"parameters"}, f"{path} serves {sorted(served)}, not {list(item)}")


def check_access(node):
    """Strangers get only what is open, and a token without a useful scope only what is not for administrators."""
    token = node.call("addToken", body={"name": "narrow", "read": ["none/"]})["token"]
    until("the token is listed", lambda: node.call("listTokens"))
    for name, (method, path, operation) in node.operations.items():
        access = operation["x-access"]
        response, body = node.send(method, sample(path), headers={"X-Forwarded-For": "192.0.2.1", **scenario.CSRF})
        node.expect((response.status in (401, 403)) == (access != "open"), f"{name}: a stranger gets {response.status}")
        node.check_response(name, response, body)
        if access in ("admin", "export", "read"):
            response, body = node.send(method, sample(path), headers={"Authorization": f"Bearer {token}"})
            node.expect((response.status == 403) == (access != "read"), f"{name}: any token gets {response.status}")
            node.check_response(name, response, body)


def table_rows(page, start):
    text = (ROOT / page).read_text().partition(start)[2]
    return re.findall(r"^\| `([^`]+)` \| ([^|]+) \|", text, re.MULTILINE)


def check_manual(node):
    statuses = dict(table_rows("docs/reference/errors.md", "## API errors"))
    named = set()
    for name, (_, _, operation) in node.operations.items():
        for status, response in operation["responses"].items():
            for code in response.get("x-codes", []):
                node.expect(statuses.get(code) == status, f"{name}: errors.md has no {status} `{code}`")
                named.add(code)
    # Server errors and these can come from any operation.
    general = {"request-timeout", "tls-needed", "too-large", "too-many-wrong-tokens", "wrong-method"}
    for code in sorted({code for code, status in statuses.items() if status < "500"} - named - general):
        node.faults.append(f"no operation names the error `{code}`")

    fields = table_rows("docs/reference/route-document.md", "## Fields")
    for field, _ in fields:
        schemas = [node.document["components"]["schemas"]["RouteDocument"]]
        for name in field.split("."):
            parts = [part.get("properties", {}) for schema in schemas for part in node.parts(schema)]
            schemas = [properties[name] for properties in parts if name in properties]
        node.expect(schemas, f"RouteDocument lacks `{field}`")
    node.expect(len(fields) > 50, "found too few fields in route-document.md")


def main(address, proxy, token):
    node = CheckedNode(address, proxy, token)
    node.faults += [f"invalid: {error.message[:300]}" for error in OpenAPIV31SpecValidator(node.document).iter_errors()]
    try:
        for check in [check_routes, check_access, check_manual, scenario.run]:
            check(node)
    finally:
        print(*node.faults, sep="\n")
    if missing := sorted(set(node.operations) - node.called):
        sys.exit(f"scenario.py does not call {missing}")
    sys.exit(1 if node.faults else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
