"""Configures Debian's Glewlwyd as an OpenID Connect provider."""

import contextlib
import json
import shutil
import sqlite3
import subprocess
import urllib.request
from pathlib import Path

SHARE, LIBRARY = Path("/usr/share/glewlwyd"), Path("/usr/lib/glewlwyd")
SCHEMA = Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3")
# Glewlwyd does not percent-decode a client secret, so this one needs no encoding.
PASSWORD = "a-password-for-tests"


def prepare(directory, address):
    """Writes the database and the configuration, and returns the latter's path."""
    # The package has links to other packages, which Glewlwyd does not follow.
    pages = shutil.copytree(
        SHARE / "webapp",
        directory / "webapp",
        ignore=shutil.ignore_patterns("config.json", "fonts"),
        copy_function=shutil.copyfile,
    )
    shutil.copyfile(SHARE / "templates/config.json", pages / "config.json")
    with sqlite3.connect(directory / "glewlwyd.db") as database:
        database.executescript("PRAGMA synchronous = OFF;" + SCHEMA.read_text())
        # A user has only the properties that the backend lists.
        database.execute(
            "UPDATE g_user_module_instance SET gumi_parameters = json_set(gumi_parameters, '$.data-format.groups', json(?))",
            [json.dumps({"multiple": True, "read": True, "write": True, "profile-read": True})],
        )
    host, port = address.split(":")
    types = {".html": "text/html", ".css": "text/css", ".js": "application/javascript", ".json": "application/json"}
    types = ", ".join(f'{{ extension = "{extension}" mime_type = "{kind}" }}' for extension, kind in types.items())
    configuration = directory / "glewlwyd.conf"
    configuration.write_text(f"""
        port = {port}
        bind_address = "{host}"
        external_url = "http://{address}"
        login_url = "login.html"
        api_prefix = "api"
        log_mode = "console"
        log_level = "INFO"
        cookie_secure = 0
        session_key = "GLEWLWYD2_SESSION_ID"
        admin_scope = "g_admin"
        profile_scope = "g_profile"
        hash_algorithm = "SHA512"
        static_files_path = "{pages}/"
        static_files_mime_types = ({types})
        user_module_path = "{LIBRARY}/user"
        client_module_path = "{LIBRARY}/client"
        user_auth_scheme_module_path = "{LIBRARY}/scheme"
        plugin_module_path = "{LIBRARY}/plugin"
        database = {{ type = "sqlite3" path = "{directory}/glewlwyd.db" }}
    """)
    return configuration


class Session:
    """A user of Glewlwyd's API."""

    def __init__(self, address, name, password=PASSWORD):
        self.address = address
        handlers = urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({})
        self.opener = urllib.request.build_opener(*handlers)
        self.call("POST", "auth/", {"username": name, "password": password})

    def call(self, method, path, body):
        url, headers = f"http://{self.address}/api/{path}", {"Content-Type": "application/json"}
        self.opener.open(urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)).close()


def user(name, groups):
    return {"username": name, "email": f"{name}@shop.example", "groups": groups, "scope": ["openid", "g_profile"]}


def change_user(address, name, groups):
    Session(address, "admin", "password").call("PUT", f"user/{name}", user(name, groups))


def delete_user(address, name):
    """Glewlwyd 2.7 still accepts the refresh tokens of a user who is only disabled."""
    Session(address, "admin", "password").call("DELETE", f"user/{name}", None)


def refresh_tokens(directory):
    """How many it has issued. It reads without a lock, so it may raise `DatabaseError` while Glewlwyd writes."""
    with contextlib.closing(sqlite3.connect(f"file:{directory}/glewlwyd.db?immutable=1", uri=True)) as database:
        return database.execute("SELECT COUNT(*) FROM gpo_refresh_token").fetchone()[0]


def populate(address, origins, users):
    """Adds the provider `http://ADDRESS/api/oidc`, the client `roo` for these origins, and users with their groups."""
    key = subprocess.check_output(["openssl", "genpkey", "-quiet", "-algorithm", "RSA"])
    public = subprocess.check_output(["openssl", "pkey", "-pubout"], input=key)
    parameters = {
        "iss": f"http://{address}/api/oidc",
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key.decode(),
        "cert": public.decode(),
        "jwks-show": True,
        "access-token-duration": 3600,
        "refresh-token-duration": 3600,
        "code-duration": 600,
        "auth-type-code-enabled": True,
        "auth-type-refresh-enabled": True,
        "refresh-token-one-use": "always",
        "subject-type": "public",
        "allowed-scope": ["openid"],
        "email-claim": "mandatory",
        "claims": [{"name": "groups", "user-property": "groups", "type": "string", "mandatory": True}],
        "pkce-allowed": True,
        "pkce-required": True,
        "oauth-as-iss-id": True,
        "session-management-allowed": True,
        "session-cookie-name": "GLEWLWYD2_OIDC_SID",
        "session-cookie-expiration": 3600,
        "back-channel-logout-allowed": True,
        # It does not know Roo's internal CA.
        "request-uri-allow-https-non-secure": True,
    }
    admin = Session(address, "admin", "password")
    admin.call("POST", "mod/plugin/", {"module": "oidc", "name": "oidc", "display_name": "", "parameters": parameters})
    client = {
        "client_id": "roo",
        "name": "Roo",
        "confidential": True,
        "client_secret": PASSWORD,
        "token_endpoint_auth_method": ["client_secret_basic"],
        "authorization_type": ["code", "refresh_token"],
        "redirect_uri": [f"{origin}/.roo/oidc/callback" for origin in origins],
        "backchannel_logout_uri": f"{origins[0]}/.roo/oidc/backchannel-logout",
        "backchannel_logout_session_required": "1",
        "scope": [],
    }
    admin.call("POST", "client/", client)
    for name, groups in users.items():
        admin.call("POST", "user/", {**user(name, groups), "password": PASSWORD})
        Session(address, name).call("PUT", "auth/grant/roo", {"scope": "openid"})
