"""An OTLP/HTTP collector that decodes with OpenTelemetry's own message classes.

It prints its port, then one JSON line for each export request.
"""

import argparse
import gzip
import json
import ssl
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry.proto.collector.trace.v1 import trace_service_pb2
from opentelemetry.proto.trace.v1 import trace_pb2


def attributes(pairs):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in pairs}


def describe(resource, span):
    return {
        "resource": attributes(resource.attributes),
        "name": span.name,
        "kind": trace_pb2.Span.SpanKind.Name(span.kind),
        "status": trace_pb2.Status.StatusCode.Name(span.status.code),
        "trace_id": span.trace_id.hex(),
        "span_id": span.span_id.hex(),
        "parent_id": span.parent_span_id.hex(),
        "trace_state": span.trace_state,
        "start": span.start_time_unix_nano,
        "end": span.end_time_unix_nano,
        "attributes": attributes(span.attributes),
    }


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        if self.headers["content-encoding"] == "gzip":
            body = gzip.decompress(body)
        request = trace_service_pb2.ExportTraceServiceRequest.FromString(body)
        spans = [
            describe(group.resource, span)
            for group in request.resource_spans
            for scope in group.scope_spans
            for span in scope.spans
        ]
        headers = {name.lower(): value for name, value in self.headers.items()}
        print(json.dumps({"path": self.path, "headers": headers, "spans": spans}), flush=True)

        outcome = options.outcomes.pop(0) if options.outcomes else "200"
        response = trace_service_pb2.ExportTraceServiceResponse()
        if outcome == "partial":
            response.partial_success.rejected_spans = 1
            response.partial_success.error_message = "too old"
        body = response.SerializeToString()
        self.send_response_only(200 if outcome == "partial" else int(outcome))
        self.send_header("content-type", "application/x-protobuf")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


parser = argparse.ArgumentParser()
parser.add_argument("--tls", help="a PEM file with the certificate chain and its key")
parser.add_argument("outcomes", nargs="*", help="the first responses: a status code, or `partial`")
options = parser.parse_args()

server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
if options.tls:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(options.tls)
    server.socket = context.wrap_socket(server.socket, server_side=True)
print(server.server_port, flush=True)
server.serve_forever()
