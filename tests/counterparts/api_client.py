"""A client that openapi-python-client generates from the unchanged OpenAPI document."""

import re
from pathlib import Path

from world import until

TOOLS = Path.home() / ".cache/roo/tools/openapi-python-client/bin"
API = "http://127.0.0.1:6299"

PROGRAM = """
import io
import sys

from roo_client import Client
from roo_client.api.key_value_store import get_value, put_value
from roo_client.models import KeyChanged, RouteDocument
from roo_client.types import File

client = Client(sys.argv[1])
for value in (bytes(range(256)), b"hello", b""):
    written = put_value.sync("files/a b", client=client, body=File(io.BytesIO(value)))
    assert isinstance(written, KeyChanged), written
    assert get_value.sync("files/a b", client=client).payload.read() == value

route = RouteDocument.from_dict({"to": "http://127.0.0.1:9001"})
written = put_value.sync("com.roo.host:shop.localhost:http", client=client, body=route)
assert isinstance(written, KeyChanged), written
"""


def openapi_python_client(world):
    world.start_roo("--acme-directory", "off")
    world.spawn("demo", world.binary, "demo", "--listen", "127.0.0.1:9001")

    # The hooks only format the code.
    config = world.write("generator.yaml", "post_hooks: []\n")
    options = ["--meta", "none", "--output-path", "roo_client", "--config", config]
    generate = [TOOLS / "openapi-python-client", "generate", "--url", f"{API}/roo/v1/openapi.json", *options]
    report = world.run("sh", "-c", '"$@" 2>&1', "sh", *generate)

    # The generator supports neither plain-text requests nor PEM responses. It must leave out nothing else.
    unsupported = re.findall(r"Unsupported content.type (?:text/plain|application/x-pem-file)", report)
    assert report.count("WARNING") == len(unsupported) and "Unable" not in report, report

    world.run(TOOLS / "python", "-c", PROGRAM, API)
    until("the route", lambda: world.run("curl", "-fsS", "-H", "Host: shop.localhost", "http://127.0.0.1/"))
