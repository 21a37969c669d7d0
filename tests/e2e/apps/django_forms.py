"""With the cookie list in the cache's how-to page, a Django form still works after another tab has opened one."""

import json
import re
from pathlib import Path

import requests
from harness import CA, HERE, ORIGIN, PATIENCE, PORT, roo, routed, until

SERVER = f"""
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.http import HttpResponse
from django.middleware.csrf import get_token
from django.urls import path

settings.configure(
    ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["localhost"], CSRF_TRUSTED_ORIGINS=["{ORIGIN}"],
    MIDDLEWARE=["django.middleware.csrf.CsrfViewMiddleware"],
)
urlpatterns = [path("", lambda request: HttpResponse(get_token(request)))]
app = get_asgi_application()
"""
PAGE = (Path(__file__).parents[3] / "docs/how-to/cache.md").read_text()
REMEDY = json.loads(re.search(r"ignore_cookies: (.*csrftoken.*)", PAGE)[1])


def submit_first_of_two_forms():
    browser = requests.Session()
    browser.verify, browser.trust_env = str(CA), False
    first, _second = [browser.get(ORIGIN, timeout=PATIENCE).text for _ in range(2)]
    return browser.post(
        ORIGIN, {"csrfmiddlewaretoken": first}, headers={"Origin": ORIGIN}, timeout=PATIENCE
    ).status_code


def ignore_cookies(patterns):
    route = {"to": f"http://127.0.0.1:{PORT}", "cache": {"ttl": "5m", "ignore_cookies": patterns}}
    roo("kv", "put", "com.roo.host:localhost:https", json.dumps(route))


(HERE / "server.py").write_text(SERVER)
with routed(["uvicorn", "server:app", f"--port={PORT}", "--log-level=warning", "--lifespan=off"]):
    ignore_cookies(["*", "!sessionid"])
    until("the form fails", lambda: submit_first_of_two_forms() == 403)
    ignore_cookies(REMEDY)
    until("the form works", lambda: submit_first_of_two_forms() == 200)
