"""Socket.IO's client calls its server by long polling, by WebSocket, and after an upgrade from one to the other."""

import requests
import socketio
from harness import CA, HERE, ORIGIN, PATIENCE, PORT, routed

SERVER = """
import socketio
server = socketio.AsyncServer(async_mode="asgi")
server.on("echo", lambda _session, message: message)
app = socketio.ASGIApp(server)
"""

(HERE / "server.py").write_text(SERVER)
with routed(["uvicorn", "server:app", f"--port={PORT}", "--log-level=warning"]):
    for transports in (["polling"], ["websocket"], ["polling", "websocket"]):
        session = requests.Session()
        session.verify, session.trust_env = str(CA), False
        client = socketio.Client(http_session=session, reconnection=False, request_timeout=PATIENCE)
        client.connect(ORIGIN, transports=transports, wait_timeout=PATIENCE)
        try:
            assert client.transport() == transports[-1]
            for message in ("text", {"bytes": bytes(range(256)) * 1000}):
                assert client.call("echo", message, timeout=PATIENCE) == message, transports
        finally:
            client.disconnect()
