"""Tomcat's own examples: a form with a session by curl, and a WebSocket."""

import shutil
import ssl

from harness import CA, HERE, ORIGIN, PATIENCE, PORT, routed, run
from websockets.sync.client import connect

TOMCAT = "/usr/share/tomcat10"
CONFIG = f"""
<Server port="-1"><Service name="Catalina">
  <Connector address="127.0.0.1" port="{PORT}"/>
  <Engine name="Catalina" defaultHost="localhost"><Host name="localhost" appBase="webapps"/></Engine>
</Service></Server>
"""


def curl(path, *options):
    cookies = ["--cookie", "cookies", "--cookie-jar", "cookies"]
    return run("curl", "-sS", "--fail", "--location", "--cacert", CA, *cookies, *options, ORIGIN + path)


shutil.copytree(f"{TOMCAT}/skel", HERE / "base")
shutil.copytree("/usr/share/tomcat10-examples/examples", HERE / "base/webapps/examples")
(HERE / "base/conf/server.xml").write_text(CONFIG)
with routed([f"{TOMCAT}/bin/catalina.sh", "run"], CATALINA_BASE=str(HERE / "base")):
    # Tomcat redirects this path to the one with a slash.
    assert "Apache Tomcat Examples" in curl("/examples")
    form = "/examples/servlets/servlet/SessionExample"
    curl(form, "--data", "dataname=colour&datavalue=green")
    assert "colour = green" in curl(form)
    url = ORIGIN.replace("https", "wss") + "/examples/websocket/echoAnnotation"
    with connect(url, ssl=ssl.create_default_context(cafile=CA), proxy=None, open_timeout=PATIENCE) as socket:
        for message in ("text", bytes(range(256))):
            socket.send(message)
            assert socket.recv(PATIENCE) == message
