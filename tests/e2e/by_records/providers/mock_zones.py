"""The TXT records at `_acme-challenge` of each zone, which the mock APIs read and Knot serves."""

import itertools
import subprocess
import sys

KNOT_PORT, TSIG_KEY = sys.argv[3:]
CREDENTIAL = "Zq7xK2vW9pLm4TnB"
LABEL = "_acme-challenge"
IDS = itertools.count(1)
RECORDS = {}  # The zone and value of each record, by ID.
KNOWN_ZONES = set()
# Knot's zone, where it is not the account's.
SERVED_BY = {"bunny.example": f"{LABEL}.bunny.example", "home.ipv64.example": "ipv64.example"}


def update(zone, change):
    served = SERVED_BY.get(zone, zone)
    script = f"server 127.0.0.1 {KNOT_PORT}\nzone {served}.\nupdate {change}\nsend\nquit\n"
    subprocess.run(["knsupdate", "-y", TSIG_KEY], input=script.encode(), check=True)


def add(zone, value):
    value, number = value.strip('"'), next(IDS)
    update(zone, f'add _acme-challenge.{zone}. 1 TXT "{value}"')
    RECORDS[number] = zone, value
    return number


def remove(number):
    zone, value = RECORDS.pop(int(number))
    update(zone, f'del _acme-challenge.{zone}. TXT "{value}"')


def values(zone):
    return {number: value for number, (known, value) in RECORDS.items() if known == zone}


def replace(zone, wanted):
    wanted = {value.strip('"') for value in wanted}
    for number, value in values(zone).items():
        if value not in wanted:
            remove(number)
    for value in wanted - set(values(zone).values()):
        add(zone, value)


def quoted(zone):
    return {number: f'"{value}"' for number, value in values(zone).items()}


def add_foreign_value(zone):
    """Gives the zone another program's value, which Roo must keep."""
    if zone not in KNOWN_ZONES:
        KNOWN_ZONES.add(zone)
        add(zone, "other")
