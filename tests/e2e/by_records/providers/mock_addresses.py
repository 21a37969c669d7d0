"""The address records of `edge` at six providers, and of the apex at two.

Each write prints the provider's records as they are afterwards.
"""

import itertools

IDS = itertools.count(10)
APIS = {}
# The providers whose name servers lack a change.
UNPUBLISHED = set()
OVH_FAILURES = [500]


def api(host, ttl=3600):
    records = {n: {"value": f"127.0.0.{n}", "type": "A", "ttl": ttl, "proxied": True} for n in (2, 9)}

    def register(handler):
        def call(request, path, query, body):
            listed = {n: record for n, record in records.items() if record["type"] in [*path, *query.values()]}
            result = handler(records, listed, request.command, path, body)
            if request.command != "GET":
                rows = sorted(
                    f"{r['value']}/{r['ttl']}" + "/direct" * (r.get("proxied") is False) for r in records.values()
                )
                rows += ["unpublished"] * (handler.__name__ in UNPUBLISHED)
                print(f"{handler.__name__} has {' '.join(rows)}\n", end="")
            if isinstance(result, int):
                return result, {}
            return (404, {}) if result is None else (200, result)

        APIS[host] = call

    return register


@api("api.cloudflare.com")
def cloudflare(records, listed, method, path, body):
    if method == "POST":
        assert body["name"] == "edge.shop.example"
        records[next(IDS)] = {**body, "value": body["content"]}
    if method == "DELETE":
        del records[int(path[-1])]
    rows = [{**record, "id": str(n), "content": record["value"]} for n, record in listed.items()]
    return {"success": True, "result": [{"id": "zone"}] if path[-1] == "zones" else rows}


@api("api.digitalocean.com")
def digitalocean(records, listed, method, path, body):
    if method == "POST":
        assert body["name"] == "edge"
        records[number := next(IDS)] = {**body, "value": body["data"]}
        return {"domain_record": {**body, "id": number}}
    if method == "DELETE":
        del records[int(path[-1])]
    return {"domain_records": [{**r, "id": n, "name": "edge", "data": r["value"]} for n, r in listed.items()]}


@api("api.hetzner.cloud")
def hetzner(records, listed, method, path, body):
    assert path[4] == "edge"
    if method == "GET":
        rows = list(listed.values())
        return {"rrset": {"ttl": rows[0]["ttl"], "records": rows}} if rows else None
    if path[-1] == "add_records":
        records[next(IDS)] = {**body["records"][0], "type": path[5], "ttl": 3600}
    for number, record in listed.items():
        record["ttl"] = body.get("ttl", record["ttl"])
        if path[-1] == "remove_records" and {"value": record["value"]} in body["records"]:
            del records[number]
    return {"action": {"id": 1, "status": "success"}}


@api("eu.api.ovh.com")
def ovh(records, listed, method, path, body):
    match method, path[4:]:
        case "GET", ["record"]:
            return [99, *listed]
        case "GET", ["record", "99"]:
            return {"id": 99, "subDomain": "edge2", "target": "127.0.0.2"}
        case "GET", ["record", number]:
            return {"id": int(number), "subDomain": "edge", "target": records[int(number)]["value"]}
        case "POST", ["record"]:
            records[number := next(IDS)] = {**body, "value": body["target"], "type": body["fieldType"]}
            return {**body, "id": number}
        case "DELETE", ["record", number]:
            del records[int(number)]
            UNPUBLISHED.add("ovh")
        case "POST", ["refresh"] if "ovh" in UNPUBLISHED:
            if OVH_FAILURES:
                return OVH_FAILURES.pop()
            UNPUBLISHED.remove("ovh")
    return {}


def replace(records, values, ttl):
    records.clear()
    records.update({next(IDS): {"value": value, "type": "A", "ttl": ttl} for value in values})


@api("desec.io", ttl=60)
def desec(records, listed, method, path, body):
    if method != "GET":
        replace(records, body["records"], body["ttl"])
    elif len(path) > 4 and not listed:
        return None
    rows, texts = list(records.values()), dict.fromkeys(["created", "domain", "subname", "name", "touched"], "")
    return {**texts, "type": "A", "ttl": rows[0]["ttl"], "records": [row["value"] for row in rows]}


@api("pdns.test")
def pdns(records, _listed, method, path, body):
    if method == "PATCH":
        replace(records, [record["content"] for record in body["rrsets"][0]["records"]], body["rrsets"][0]["ttl"])
        UNPUBLISHED.add("pdns")
    if method == "PUT" and path[2:] == ["servers", "localhost", "zones", "shop.example.", "notify"]:
        UNPUBLISHED.discard("pdns")
    contents = [{"content": record["value"]} for record in records.values()]
    return {"rrsets": [{"name": "edge.shop.example.", "type": "A", "ttl": 3600, "records": contents}]}


@api("api.infomaniak.com")
def infomaniak(records, _listed, method, path, body):
    """The records of the apex, which the API lists as a dot."""
    if method == "POST":
        assert body["source"] in ("", ".")
        records[next(IDS)] = {**body, "value": body["target"]}
    if method == "DELETE":
        del records[int(path[-1])]
    rows = [{"id": n, "source": ".", "type": r["type"], "target": r["value"]} for n, r in records.items()]
    return {"result": "success", "data": [{"id": 99, "source": "www", "type": "A", "target": "127.0.0.2"}, *rows]}


@api("api.scaleway.com")
def scaleway(records, listed, _method, _path, body):
    """The records of the apex, which has the empty name."""
    for change in (body or {}).get("changes", []):
        for added in change.get("add", {}).get("records", []):
            assert added["name"] == ""
            records[next(IDS)] = {**added, "value": added["data"]}
        fields = change.get("delete", {}).get("id_fields")
        for number, record in list(records.items()):
            if fields == {"name": "", "type": record["type"], "data": record["value"]}:
                del records[number]
    rows = [{"name": "", "type": r["type"], "data": r["value"]} for r in listed.values()]
    return {"records": [{"name": "www", "type": "A", "data": "127.0.0.1"}, *rows]}
