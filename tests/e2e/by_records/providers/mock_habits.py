"""The APIs of DNS providers whose clients in dns-update need a workaround. Each has only the behaviour that causes it."""

from mock_zones import LABEL, add, add_foreign_value, quoted, remove, replace, values

GANDI_FAILURES = iter([404, None, 404, 503])


def autodns(_request, path, _query, body):
    """There is no search below a zone."""
    if path[-1] != "_stream":
        return 404, {}
    zone = path[-2]
    add_foreign_value(zone)
    added = {record["value"] for record in body.get("adds", [])}
    removed = {record["value"] for record in body.get("rems", [])}
    replace(zone, (set(values(zone).values()) | added) - removed)
    return 200, {}


def bunny(request, path, query, body):
    """The account has only the registered domain, and a record is listed with an empty tag."""
    zone = "bunny.example"
    add_foreign_value(zone)
    if request.command == "PUT":
        assert body["Name"] == LABEL
        add(zone, body["Value"])
    elif request.command == "DELETE":
        assert values(zone).get(int(path[-1])) != "other", "another program's record is deleted"
        remove(path[-1])
    records = [
        {"Id": number, "Type": 3, "Name": LABEL, "Value": value, "Tag": ""} for number, value in values(zone).items()
    ]
    zones = [{"Id": 1, "Domain": zone, "Records": records}] if query.get("search", "") in zone else []
    return 200, {"Items": zones, "CurrentPage": 1, "TotalItems": len(zones), "HasMoreItems": False}


def dnsimple(request, path, _query, body):
    """A text is listed in quotes."""
    zone = path[3]
    add_foreign_value(zone)
    if request.command == "POST":
        add(zone, body["content"])
    elif request.command == "DELETE":
        remove(path[-1])
    record = {"name": LABEL, "type": "TXT", "ttl": 120, "priority": None}
    return 200, {"data": [{**record, "id": number, "content": value} for number, value in quoted(zone).items()]}


def dnsmadeeasy(request, _path, query, body):
    """A text is listed in quotes."""
    zone = "dnsmadeeasy.example"
    add_foreign_value(zone)
    if request.command == "POST":
        add(zone, body[0]["value"])
    elif request.command == "DELETE":
        remove(query["ids"])
    records = [{"id": number, "name": LABEL, "type": "TXT", "value": value} for number, value in quoted(zone).items()]
    return 200, {"id": 1, "data": records}


def gandiv5(request, path, _query, body):
    """A gateway fails three of the first reads. After a 404, the client replaces the record set."""
    zone = path[3]
    add_foreign_value(zone)
    if request.command != "GET":
        replace(zone, body["rrset_values"] if body else [])
    elif status := next(GANDI_FAILURES, None):
        return status, "<html>Gateway</html>"
    return 200, {"rrset_ttl": 300, "rrset_values": list(quoted(zone).values())}


def hostinger(request, path, _query, body):
    """A text is listed in quotes."""
    zone = path[-1]
    add_foreign_value(zone)
    if request.command != "GET":
        replace(zone, [record["content"] for entry in body.get("zone", []) for record in entry["records"]])
    records = [{"content": value} for value in quoted(zone).values()]
    return 200, [{"name": LABEL, "type": "TXT", "ttl": 120, "records": records}]


def ipv64(request, _path, _query, body):
    """The account's domain is no zone of its own in the DNS."""
    zone = "home.ipv64.example"
    if request.command == "POST":
        assert (body["add_record"], body["praefix"]) == (zone, LABEL)
        add(zone, body["content"])
    elif request.command == "DELETE":
        remove(body["del_record"])
    records = [
        {"record_id": number, "praefix": LABEL, "type": "TXT", "content": value}
        for number, value in values(zone).items()
    ]
    return 200, {"subdomains": {zone: {"records": records}}}


def netcup(_request, _path, _query, body):
    """A text is listed with the priority "0"."""
    zone = "netcup.example"
    add_foreign_value(zone)
    changes = body["param"].get("dnsrecordset", {}).get("dnsrecords", [])
    for record in changes:
        if record.get("deleterecord"):
            remove(record["id"])
    for record in changes:
        if not record.get("deleterecord"):
            add(zone, record["destination"])

    record = {"hostname": LABEL, "type": "TXT", "priority": "0"}
    records = [{**record, "id": str(number), "destination": value} for number, value in values(zone).items()]
    return 200, {"status": "success", "statuscode": 2000, "responsedata": {"apisessionid": "1", "dnsrecords": records}}


def websupport(request, path, _query, body):
    """A record is listed with its full name."""
    zone = "websupport.example"
    add_foreign_value(zone)
    if request.command == "POST":
        assert body["name"] == LABEL
        add(zone, body["content"])
    elif request.command == "DELETE":
        remove(path[-1])
    records = [
        {"id": number, "type": "TXT", "name": f"{LABEL}.{zone}", "content": value}
        for number, value in values(zone).items()
    ]
    return 200, {"items": [{"id": 1, "serviceName": "domain", "name": zone}], "data": records}


APIS = {
    "api.autodns.com": autodns,
    "api.bunny.net": bunny,
    "api.dnsimple.com": dnsimple,
    "api.dnsmadeeasy.com": dnsmadeeasy,
    "api.gandi.net": gandiv5,
    "ccp.netcup.net": netcup,
    "developers.hostinger.com": hostinger,
    "ipv64.net": ipv64,
    "rest.websupport.sk": websupport,
}
