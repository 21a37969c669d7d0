"""Two paho clients exchange MQTT messages over WebSockets through Mosquitto."""

import os
import queue

from harness import CA, HERE, PATIENCE, PORT, SETUP, free_port, routed
from paho.mqtt import client as mqtt

# Mosquitto 2.0 does not start with only a WebSocket listener.
CONFIG = f"""
allow_anonymous true
listener {free_port()} 127.0.0.1
listener {PORT} 127.0.0.1
protocol websockets
socket_domain ipv4
"""


def connect():
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, transport="websockets")
    client.tls_set(str(CA))
    client.connect("localhost", SETUP["https"])
    client.loop_start()
    return client


(HERE / "mosquitto.conf").write_text(CONFIG)
with routed(["mosquitto", "-c", "mosquitto.conf"]):
    subscriber, publisher, received = connect(), connect(), queue.Queue()
    subscriber.on_subscribe = lambda *_: received.put("subscribed")
    subscriber.on_message = lambda _client, _data, message: received.put(message.payload)
    subscriber.subscribe("sensors/#", qos=1)
    assert received.get(timeout=PATIENCE) == "subscribed"
    payloads = [b"%d" % number for number in range(100)] + [os.urandom(1 << 20)]
    for payload in payloads:
        publisher.publish("sensors/door", payload, qos=1)
    assert [received.get(timeout=PATIENCE) for _ in payloads] == payloads
