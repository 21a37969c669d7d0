"""The WSGI application behind the proxies. The variable FAULT makes it slow or unavailable."""

import os
import time

FAULT = os.environ.get("FAULT")
DOWNLOAD = bytes(8 << 20)


def application(environ, start_response):
    # Like Django, it reads only a stated length.
    received = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    if FAULT == "slow":
        time.sleep(3)
    if environ["PATH_INFO"] == "/export":
        start_response("200 OK", [])
        return iter([DOWNLOAD])
    body = DOWNLOAD if environ["PATH_INFO"] == "/download" else b"received %d." % len(received)
    start_response("503 Service Unavailable" if FAULT == "503" else "200 OK", [("Content-Length", str(len(body)))])
    return [body]
