"""A client that checks every exchange with a node against the node's OpenAPI document."""

import json
import sys
from pathlib import Path
from urllib.parse import quote, urlencode

from jsonschema import Draft202012Validator
from jsonschema.exceptions import best_match

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from roo_tests import Node, exchange, until

__all__ = ["HANDSHAKE", "CheckedNode", "until"]

HANDSHAKE = {
    "Connection": "upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
}


class CheckedNode(Node):
    def __init__(self, address, proxy, token):
        super().__init__(address, proxy, token)
        response, body = self.send("GET", "/roo/v1/openapi.json")
        assert response.status == 200, body
        self.document = json.loads(body)
        self.validator = Draft202012Validator(self.document, format_checker=Draft202012Validator.FORMAT_CHECKER)
        self.operations = {
            operation["operationId"]: (method.upper(), path, operation)
            for path, item in self.document["paths"].items()
            for method, operation in item.items()
            if method != "parameters"
        }
        self.called = set()
        self.faults = []

    def send(self, method, target, body=None, headers=None):
        return exchange(self.api, method, target, body, headers)

    def call(self, name, /, *segments, body=None, status=None, headers=None, token=None, **query):
        """Calls an operation by its ID. It must succeed or give `status`. Returns the body, parsed if it is JSON."""
        method, target, operation = self.operations[name]
        for segment in segments:
            before, _, rest = target.partition("{")
            target = before + quote(segment, safe="") + rest.partition("}")[2]
        documented = {self.resolve(parameter)["name"] for parameter in operation.get("parameters", [])}
        self.expect(documented >= set(query), f"{name}: not all of {list(query)} are documented")
        if isinstance(body, (dict, list)):
            schema = self.resolve(operation["requestBody"])["content"]["application/json"]["schema"]
            self.check_value(f"{name}: request", body, schema)
            body = json.dumps(body)
        headers = {"Authorization": f"Bearer {token or self.token}", **(headers or {})}
        response, body = self.send(method, f"{target}?{urlencode(query, True)}".rstrip("?"), body, headers)
        is_expected = response.status == status if status else 200 <= response.status < 300
        self.expect(is_expected, f"{name}: unexpected {response.status} {body[:300]}")
        self.called.add(name)
        return self.check_response(name, response, body)

    def check_response(self, name, response, body):
        place = f"{name}: {response.status}"
        documented = self.operations[name][2]["responses"].get(str(response.status))
        if not self.expect(documented, f"{place} is not documented: {body[:300]}"):
            return body
        documented = self.resolve(documented)
        media_type = response.getheader("content-type", "").partition(";")[0]
        content = documented.get("content", {})
        self.expect(media_type in content or not (body or content), f"{place}: {media_type!r} is not documented")
        if media_type != "application/json" or media_type not in content:
            return body
        value = json.loads(body)
        self.check_value(place, value, content[media_type]["schema"])
        if "x-codes" in documented and "code" in value:
            self.expect(value["code"] in documented["x-codes"], f"{place}: {value['code']} is not documented")
        return value

    def check_value(self, place, value, schema):
        if error := best_match(self.validator.evolve(schema=schema).iter_errors(value)):
            self.faults.append(f"{place}: {error.json_path}: {error.message[:300]}")
        else:
            self.faults += [f"{place}: ${path} is not documented" for path in self.unknown_fields(value, [schema])]

    def unknown_fields(self, value, schemas):
        """The schemas allow further fields for the sake of clients, but this version must not send any."""
        schemas = [part for schema in schemas for part in self.parts(schema)]
        if isinstance(value, list):
            for item in value:
                yield from self.unknown_fields(item, [schema["items"] for schema in schemas if "items" in schema])
        elif isinstance(value, dict):
            fields = [schema["properties"] for schema in schemas if "properties" in schema]
            others = [schema["additionalProperties"] for schema in schemas if schema.get("additionalProperties")]
            for name, field in value.items():
                own = [properties[name] for properties in fields if name in properties] or others
                if own:
                    yield from (f".{name}{path}" for path in self.unknown_fields(field, own))
                elif fields:
                    yield f".{name}"

    def parts(self, schema):
        """A schema and all that it combines. The schema `true` is the same as the empty one."""
        schema = {} if schema is True else self.resolve(schema)
        yield schema
        for keyword in ("allOf", "anyOf", "oneOf"):
            for part in schema.get(keyword, []):
                yield from self.parts(part)

    def resolve(self, value):
        while "$ref" in value:
            _, _, section, name = value["$ref"].split("/")
            value = self.document["components"][section][name]
        return value

    def expect(self, condition, fault):
        if not condition:
            self.faults.append(fault)
        return condition
