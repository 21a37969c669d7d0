"""Writes docs/reference/api.md from the sources of the OpenAPI document. `--check` only compares."""

import json
import sys
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[3]
SOURCES = ROOT / "roo/src"
PAGE = ROOT / "docs/reference/api.md"

HEAD = """\
# HTTP API

<!-- Generated from the YAML files in roo/src/ by `make api-reference`. -->

Every node serves the API on port 6299 and forwards to the leader where needed. Send the token as `Authorization: Bearer <token>`. Bodies are
JSON unless noted. `/roo/v1/openapi.json` has all schemas, parameters and error codes. See also [access rules](../how-to/secure-the-api.md),
[error codes](errors.md#api-errors) and [limits](control-limits.md#api-and-store).

Access is **open** (anyone), **read** (any accepted caller), **key** (by the token's key prefixes), **admin** or **export**.
"""


def areas():
    """The YAML files, those with a title in the order of the document's tags."""
    files = {path: yaml.load(path.read_text(), yaml.CSafeLoader) for path in SOURCES.rglob("*.yaml")}
    titles = [None] + [tag["name"] for tag in files[SOURCES / "api/openapi/document.yaml"]["tags"]]
    return sorted(files.values(), key=lambda area: titles.index(area.get("title")))


def describe(path, item, operation, shared_parameters):
    parts = [operation["summary"], operation.get("description")]
    parameters = [shared_parameters.get(given.get("$ref"), given) for given in operation.get("parameters", [])]
    parts.append(", ".join(f"`?{given['name']}=`" for given in parameters if given["in"] == "query"))
    body = operation.get("requestBody", {})
    for example in body.get("json", {}).get("examples", []):
        text = json.dumps(example, separators=(",", ":"), ensure_ascii=False)
        parts.append(f"`{text}`" if body.get("required") else f"optional body: `{text}`")
    # A trailing slash or an empty prefix is not worth a mention.
    aliases = [alias for alias in item.get("x-aliases", []) if not path.startswith(alias.rstrip("/"))]
    parts.append(aliases and "also at " + ", ".join(f"`{alias}`" for alias in aliases))
    text = "; ".join(filter(None, parts))
    for words, target in operation.get("x-links", {}).items():
        assert words in text, f"{operation['operationId']}: no {words!r} to link"
        text = text.replace(words, f"[{words}]({target})", 1)
    return text


def page():
    files = areas()
    shared = {name: value for area in files for name, value in area.get("components", {}).get("parameters", {}).items()}
    lines = [HEAD]
    for area in filter(lambda area: "title" in area, files):
        lines.append(f"## {area['title']}\n")
        if "intro" in area:
            lines.append(area["intro"].strip() + "\n")
        lines += ["| endpoint | access | description |", "|---|---|---|"]
        for path, item in area["paths"].items():
            for method, operation in item.items():
                if method not in ("parameters", "x-aliases"):
                    description = describe(path, item, operation, shared)
                    lines.append(f"| `{method.upper()} {path}` | {operation['x-access']} | {description} |")
        lines.append("")
    return "\n".join(lines)


if __name__ == "__main__":
    if "--check" not in sys.argv:
        PAGE.write_text(page())
    elif PAGE.read_text() != page():
        sys.exit("docs/reference/api.md is out of date; run `make api-reference`")
