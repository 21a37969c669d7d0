"""Runs a command under the system call filter that systemd builds for a unit: unit_filter.py UNIT COMMAND..."""

import ctypes
import errno
import os
import subprocess
import sys
from pathlib import Path

ALLOW, ERRNO = 0x7FFF0000, 0x50000


def expand(name):
    if not name.startswith("@"):
        return {name}
    listing = subprocess.check_output(["/usr/bin/systemd-analyze", "syscall-filter", name], text=True)
    members = [line.strip() for line in listing.splitlines()[1:]]
    return {call for member in members if member and not member.startswith("#") for call in expand(member)}


settings = [line.partition("=")[::2] for line in Path(sys.argv[1]).read_text().splitlines()]
allowed = set()
for value in (value for key, value in settings if key == "SystemCallFilter"):
    calls = {call for name in value.lstrip("~").split() for call in expand(name)}
    allowed = allowed - calls if value.startswith("~") else allowed | calls
actions = dict.fromkeys(allowed, ALLOW)

# seccomp cannot read the arguments of these calls, so systemd disables them.
for key, call in ("RestrictSUIDSGID", "openat2"), ("DynamicUser", "openat2"), ("RestrictNamespaces", "clone3"):
    if dict(settings).get(key) in ("yes", "true", "on", "1"):
        actions[call] = ERRNO | errno.ENOSYS

seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ERRNO | getattr(errno, dict(settings)["SystemCallErrorNumber"])))
for call, action in actions.items():
    # Calls of other architectures have negative numbers.
    if (number := seccomp.seccomp_syscall_resolve_name(call.encode())) >= 0:
        assert seccomp.seccomp_rule_add(rules, action, number, 0) == 0, call
assert seccomp.seccomp_load(rules) == 0
os.execv(sys.argv[2], sys.argv[2:])
