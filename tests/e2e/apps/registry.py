"""skopeo pushes an image to the Docker registry, copies it to another name, pulls it and deletes it."""

import json
import os
import shutil
import tarfile

from harness import CA, HERE, ORIGIN, PORT, routed, run

CONFIG = {
    "version": "0.1",
    "log": {"level": "error", "accesslog": {"disabled": True}},
    "storage": {"filesystem": {"rootdirectory": str(HERE / "images")}, "delete": {"enabled": True}},
    "http": {"addr": f"127.0.0.1:{PORT}"},
}
REGISTRY = ORIGIN.replace("https", "docker")


def copy(source, destination):
    run("skopeo", "--insecure-policy", "copy", "--src-cert-dir=certs", "--dest-cert-dir=certs", source, destination)


def tags(name):
    return json.loads(run("skopeo", "list-tags", "--cert-dir=certs", f"{REGISTRY}/{name}"))["Tags"]


(HERE / "registry.yml").write_text(json.dumps(CONFIG))
(HERE / "certs").mkdir()
shutil.copy(CA, HERE / "certs/ca.crt")
(HERE / "blob").write_bytes(os.urandom(8 << 20))
with tarfile.open(HERE / "layer.tar.gz", "w:gz") as layer:
    layer.add("blob")
with routed(["docker-registry", "serve", "registry.yml"]):
    copy("tarball:layer.tar.gz", f"{REGISTRY}/shop:1")
    copy(f"{REGISTRY}/shop:1", f"{REGISTRY}/team/shop:stable")
    copy(f"{REGISTRY}/team/shop:stable", "dir:pulled")
    assert (HERE / "layer.tar.gz").read_bytes() in [file.read_bytes() for file in (HERE / "pulled").iterdir()]
    run("skopeo", "delete", "--cert-dir=certs", f"{REGISTRY}/shop:1")
    assert (tags("shop"), tags("team/shop")) == ([], ["stable"])
