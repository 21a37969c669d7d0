"""FastAPI with OpenTelemetry keeps its own sampling rate, and its spans have the caller's span as their parent."""

import requests
from harness import CA, HERE, ORIGIN, PATIENCE, PORT, routed

SERVER = """
from fastapi import FastAPI
from opentelemetry import trace
from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor
from opentelemetry.sdk.trace import TracerProvider

app = FastAPI()
FastAPIInstrumentor.instrument_app(app, tracer_provider=TracerProvider())

@app.get("/")
async def span():
    span = trace.get_current_span()
    parent = getattr(span, "parent", None)
    return {"is_sampled": span.is_recording(), "parent": parent and f"{parent.span_id:016x}"}
"""
SAMPLER = {"OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.25"}
PARENT = "cd" * 8

(HERE / "server.py").write_text(SERVER)
with routed(["uvicorn", "server:app", f"--port={PORT}", "--log-level=warning"], **SAMPLER):
    session = requests.Session()
    session.verify, session.trust_env = str(CA), False
    spans = [session.get(ORIGIN, timeout=PATIENCE).json() for _ in range(200)]
    sampled = sum(span["is_sampled"] for span in spans)
    # A quarter is 50, with a standard deviation of 6.
    assert 10 < sampled < 100 and not any(span["parent"] for span in spans), f"{sampled} of 200 are sampled"
    traced = session.get(ORIGIN, headers={"traceparent": f"00-{'ab' * 16}-{PARENT}-01"}, timeout=PATIENCE)
    assert traced.json() == {"is_sampled": True, "parent": PARENT}
