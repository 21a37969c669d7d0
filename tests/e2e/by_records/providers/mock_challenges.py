"""The APIs of the most used DNS providers, for challenge records.

Each follows the requests and responses in lego's client for that provider (providers/dns/NAME in go-acme/lego). Its
docstring has the provider's reference, as lego names it.
"""

import hashlib

from mock_zones import CREDENTIAL, IDS, LABEL, add, add_foreign_value, quoted, remove, replace, values

ACTIONS = {}


def cloudflare(request, path, query, body):
    """https://api.cloudflare.com/."""
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    match request.command, path[2:]:
        case "GET", ["zones"]:
            zone = query["name"].encode("idna")
            result = [{"id": zone.decode(), "name": zone.decode("idna")}]
        case "GET", ["zones", zone, "dns_records"]:
            result = [
                {"id": str(number), "type": "TXT", "content": f'"{value}"'} for number, value in values(zone).items()
            ]
        case "POST", ["zones", zone, "dns_records"]:
            assert body["name"] == f"_acme-challenge.{zone}"
            result = {"id": str(add(zone, body["content"]))}
        case "DELETE", ["zones", _, "dns_records", number]:
            result = remove(number)
    return 200, {"success": True, "errors": [], "result": result}


def desec(request, path, _query, body):
    """https://desec.readthedocs.io/."""
    assert request.headers["authorization"] == f"Token {CREDENTIAL}"
    zone = path[3]
    if request.command != "GET":
        assert not body or (body["subname"] == "_acme-challenge" and body["ttl"] >= 3600)
        replace(zone, body["records"] if body else [])
    if request.command == "GET" and len(path) > 4 and not values(zone):
        return 404, {}
    texts = dict.fromkeys(["created", "domain", "subname", "name", "touched"], "")
    return 200, {**texts, "type": "TXT", "ttl": 3600, "records": [f'"{value}"' for value in values(zone).values()]}


def digitalocean(request, path, _query, body):
    """https://developers.digitalocean.com/documentation/v2/."""
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    zone, record = path[2], {"name": "_acme-challenge", "type": "TXT", "ttl": 60}
    if request.command == "POST":
        assert body["name"] == record["name"]
        return 201, {"domain_record": {**body, "id": add(zone, body["data"])}}
    if request.command == "DELETE":
        return 200, None if zone == "keeping.example" else remove(path[4])
    records = [{**record, "id": number, "data": value} for number, value in values(zone).items()]
    return 200, {"domain_records": records, "links": {}}


def duckdns(_request, _path, query, _body):
    """https://www.duckdns.org/spec.jsp."""
    assert query["token"] == CREDENTIAL
    replace(query["domains"] + ".duckdns.org", filter(None, [query.get("txt")]))
    return 200, "OK"


def hetzner(request, path, _query, body):
    """https://docs.hetzner.cloud/reference/cloud. A change is made only when its action is polled."""
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    if request.command == "POST":
        assert path[3:7] == ["rrsets", "_acme-challenge", "TXT", "actions"]
        if any(zone == path[2] for zone, *_ in ACTIONS.values()):
            return 423, {"error": {"code": "locked"}}
        ACTIONS[number := next(IDS)] = path[2], path[7], body
        return 201, {"action": {"id": number, "status": "running", "error": None}}
    zone, action, body = ACTIONS.pop(int(path[2]))
    if zone == "failing.example":
        return 200, {"action": {"id": int(path[2]), "status": "error", "error": {"message": "the action went wrong"}}}
    given, present = {record["value"].strip('"') for record in body.get("records", [])}, set(values(zone).values())
    replace(zone, present - given if action == "remove_records" else present | given)
    return 200, {"action": {"id": int(path[2]), "status": "success", "error": None}}


def ovh(request, path, _query, body):
    """https://eu.api.ovh.com/. The key has the rights that lego needs: POST and DELETE."""
    url, time = f"https://eu.api.ovh.com{request.path}", request.headers["x-ovh-timestamp"]
    signed = f"{CREDENTIAL}+{CREDENTIAL}+{request.command}+{url}+{request.body}+{time}"
    assert request.headers["x-ovh-signature"] == "$1$" + hashlib.sha1(signed.encode()).hexdigest()
    assert request.headers["x-ovh-application"] == request.headers["x-ovh-consumer"] == CREDENTIAL
    match request.command, path[3:]:
        case "POST", [zone, "record"]:
            assert body["subDomain"] == "_acme-challenge" and body["fieldType"] == "TXT"
            return 200, {**body, "id": add(zone, body["target"])}
        case "POST", [_, "refresh"]:
            return 200, None
        case "DELETE", [_, "record", number]:
            return 200, remove(number)
    return 403, {"message": "This call has not been granted"}


def token(_request, _path, _query, _body):
    return 200, {"access_token": "granted", "token_type": "Bearer", "expires_in": 3599}


def azuredns(request, path, _query, body):
    """https://docs.microsoft.com/en-us/go/azure/. A write replaces the record set, unless its ETag has changed."""
    assert request.headers["authorization"] == "Bearer granted" and path[-2:] == ["TXT", LABEL]
    zone = path[-3]
    add_foreign_value(zone)
    etag = str(hash(frozenset(values(zone))))
    if request.headers.get("if-match", etag) != etag:
        return 412, {"error": {"code": "PreconditionFailed"}}
    if request.command != "GET":
        replace(zone, ["".join(record["value"]) for record in body["properties"]["TXTRecords"]] if body else [])
    records = [{"value": [value]} for value in values(zone).values()]
    return 200, {"etag": etag, "properties": {"TTL": 60, "TXTRecords": records}}


def gcloud(request, path, query, body):
    """https://cloud.google.com/dns/api/v1/. The project also has a private zone of the same name, which is listed first."""
    assert request.headers["authorization"] == "Bearer granted"
    zone = "gcloud.example"
    add_foreign_value(zone)
    if path[-1] == "managedZones":
        zones = [{"name": kind, "dnsName": f"{zone}.", "visibility": kind} for kind in ("private", "public")]
        return 200, {"managedZones": zones if query.get("dnsName", f"{zone}.") == f"{zone}." else []}

    assert path[-2] == "public"
    listed = {"name": f"{LABEL}.{zone}.", "type": "TXT", "ttl": 120, "rrdatas": list(quoted(zone).values())}
    if request.command == "GET":
        return 200, {"rrsets": [listed]}
    if body["deletions"] != [listed]:
        return 412, {"error": {"status": "conditionNotMet"}}
    replace(zone, [value for addition in body.get("additions") or [] for value in addition["rrdatas"]])
    return 200, {"id": "1", "status": "done"}


def godaddy(request, path, _query, body):
    """https://developer.godaddy.com/doc/endpoint/domains. PUT replaces all values of a name."""
    assert request.headers["authorization"] == f"sso-key {CREDENTIAL}:{CREDENTIAL}" and path[-2:] == ["TXT", LABEL]
    zone = path[2]
    add_foreign_value(zone)
    if request.command != "GET":
        assert all(record["ttl"] >= 600 for record in body or [])
        replace(zone, [record["data"] for record in body or []])
        return 200, ""
    return 200, [{"name": LABEL, "type": "TXT", "data": value, "ttl": 600} for value in values(zone).values()]


def namecheap(_request, _path, query, body):
    """https://www.namecheap.com/support/api/methods.aspx. `setHosts` replaces the whole zone."""
    fields = body or query
    assert fields["ApiKey"] == CREDENTIAL
    zone = f"{fields['SLD']}.{fields['TLD']}"
    add_foreign_value(zone)
    if fields["Command"] == "namecheap.domains.dns.setHosts":
        assert (fields["EmailType"], fields["RecordType1"], fields["Address1"]) == ("MX", "MX", "mail.example.")
        replace(zone, [value for name, value in fields.items() if name.startswith("Address") and name != "Address1"])
        result = '<DomainDNSSetHostsResult IsSuccess="true" />'
    else:
        hosts = ['<host Name="@" Type="MX" Address="mail.example." MXPref="5" TTL="1800" />']
        hosts += [f'<host Name="{LABEL}" Type="TXT" Address="{value}" TTL="120" />' for value in values(zone).values()]
        result = f'<DomainDNSGetHostsResult EmailType="MX">{"".join(hosts)}</DomainDNSGetHostsResult>'
    return 200, f'<ApiResponse Status="OK"><Errors /><CommandResponse>{result}</CommandResponse></ApiResponse>'


def porkbun(_request, path, _query, body):
    """https://porkbun.com/api/json/v3/documentation. IDs and priorities are strings."""
    assert body["apikey"] == body["secretapikey"] == CREDENTIAL
    action, zone = path[4:6]
    add_foreign_value(zone)
    if action == "create":
        assert body["name"] == LABEL
        return 200, {"status": "SUCCESS", "id": add(zone, body["content"])}
    if action == "delete":
        remove(path[6])
    record = {"name": f"{LABEL}.{zone}", "type": "TXT", "ttl": "600", "prio": "0"}
    records = [{**record, "id": str(number), "content": value} for number, value in values(zone).items()]
    return 200, {"status": "SUCCESS", "records": records}


APIS = {
    "api.cloudflare.com": cloudflare,
    "api.digitalocean.com": digitalocean,
    "api.example": token,
    "api.godaddy.com": godaddy,
    "api.hetzner.cloud": hetzner,
    "api.namecheap.com": namecheap,
    "api.porkbun.com": porkbun,
    "desec.io": desec,
    "dns.googleapis.com": gcloud,
    "eu.api.ovh.com": ovh,
    "login.microsoftonline.com": token,
    "management.azure.com": azuredns,
    "www.duckdns.org": duckdns,
}
