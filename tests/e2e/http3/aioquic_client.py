"""Sends HTTP/3 requests with aioquic and prints the responses as JSON. Arguments: host, port, CA file."""

import asyncio
import json
import sys

from aioquic.asyncio import QuicConnectionProtocol, connect
from aioquic.h3.connection import H3_ALPN, H3Connection
from aioquic.h3.events import DataReceived, HeadersReceived
from aioquic.quic.configuration import QuicConfiguration

HOST, PORT, CA_FILE = sys.argv[1], int(sys.argv[2]), sys.argv[3]


class Client(QuicConnectionProtocol):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.http = H3Connection(self._quic)
        self.open = {}

    def quic_event_received(self, event):
        for received in self.http.handle_event(event):
            response, done = self.open[received.stream_id]
            if isinstance(received, HeadersReceived):
                response["headers"].update({name.decode(): value.decode() for name, value in received.headers})
            elif isinstance(received, DataReceived):
                response["body"] += received.data.decode("latin-1")
            if received.stream_ended:
                done.set_result(response)

    async def request(self, method, path, headers=(), body=b""):
        stream = self._quic.get_next_available_stream_id()
        done = asyncio.get_running_loop().create_future()
        self.open[stream] = ({"headers": {}, "body": ""}, done)
        pseudo = [(b":method", method), (b":scheme", b"https"), (b":authority", HOST.encode()), (b":path", path)]
        self.http.send_headers(stream, [*pseudo, *headers], end_stream=not body)
        if body:
            self.http.send_data(stream, body, end_stream=True)
        self.transmit()
        return await done


async def main():
    tickets = []
    configuration = QuicConfiguration(alpn_protocols=H3_ALPN, server_name=HOST, cafile=CA_FILE)
    options = {"configuration": configuration, "create_protocol": Client, "session_ticket_handler": tickets.append}
    # The zeros make the Huffman code shorter than the value, so that the encoder uses it for every byte.
    every_byte = bytes([*range(0x21, 0x7F), *range(0x80, 0x100)]) + b"0" * 2000
    async with connect("127.0.0.1", PORT, **options) as client:
        result = {
            "header": await client.request(b"GET", b"/header", [(b"x-value", every_byte)]),
            "upload": await client.request(b"POST", b"/echo", body=b"abc" * 100_000),
            "parallel": await asyncio.gather(*(client.request(b"GET", b"/") for _ in range(20))),
        }
    result["early_data"] = [ticket.max_early_data_size for ticket in tickets]
    configuration.session_ticket = tickets[0]
    async with connect("127.0.0.1", PORT, **options) as client:
        await client.request(b"GET", b"/")
        result["resumed"] = client._quic.tls.session_resumed
    print(json.dumps(result))


asyncio.run(asyncio.wait_for(main(), 100))
