"""gRPC's own library on both ends of the proxy: `calls.py serve` and `calls.py call PORT ROOTS`.

Messages are plain bytes, so that nothing needs to be generated."""

import sys
import threading
import time
from concurrent import futures

import grpc

HOST = "calls.localhost"
LARGE = b"x" * 300_000
PATIENCE = 120


def unary(request, context):
    context.send_initial_metadata([("x-head", "1")])
    context.set_trailing_metadata([("x-trailer", dict(context.invocation_metadata()).get("x-own", "none"))])
    return request[::-1]


def fail(request, context):
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, "not now: 100 % sure, schön")


def late(request, context):
    # Until the caller has had enough: its deadline ends the call here as well.
    left = threading.Event()
    context.add_callback(left.set)
    LEFT.append(left.wait(20))
    return b""


LEFT = []


def has_left(request, context):
    until = time.monotonic() + 10
    while not LEFT and time.monotonic() < until:
        time.sleep(0.01)
    return b"yes" if LEFT and LEFT[0] else b"no"


def count(request, context):
    for number in range(int(request)):
        yield b"%d" % number


def total(requests, context):
    return b"%d" % sum(len(request) for request in requests)


def echo(requests, context):
    for request in requests:
        yield request


class Service(grpc.GenericRpcHandler):
    KINDS = {
        "unary": grpc.unary_unary_rpc_method_handler(unary),
        "fail": grpc.unary_unary_rpc_method_handler(fail),
        "late": grpc.unary_unary_rpc_method_handler(late),
        "has_left": grpc.unary_unary_rpc_method_handler(has_left),
        "count": grpc.unary_stream_rpc_method_handler(count),
        "total": grpc.stream_unary_rpc_method_handler(total),
        "echo": grpc.stream_stream_rpc_method_handler(echo),
    }

    def service(self, call):
        return self.KINDS.get(call.method.removeprefix("/calls/"))


def serve():
    server = grpc.server(futures.ThreadPoolExecutor(max_workers=16), handlers=[Service()])
    print("port", server.add_insecure_port("127.0.0.1:0"), flush=True)
    server.start()
    server.wait_for_termination()


def refused(call):
    try:
        call()
    except grpc.RpcError as error:
        return error
    raise AssertionError("it should have failed")


def call(port, roots):
    with open(roots, "rb") as file:
        trust = grpc.ssl_channel_credentials(file.read())
    names = [("grpc.ssl_target_name_override", HOST), ("grpc.default_authority", HOST)]
    channel = grpc.secure_channel(f"127.0.0.1:{port}", trust, names)

    answer, told = channel.unary_unary("/calls/unary").with_call(b"abc", metadata=[("x-own", "mine")], timeout=PATIENCE)
    assert answer == b"cba", answer
    assert dict(told.initial_metadata())["x-head"] == "1"
    assert dict(told.trailing_metadata())["x-trailer"] == "mine"
    assert channel.unary_unary("/calls/unary")(LARGE, timeout=PATIENCE) == LARGE
    print("unary")

    error = refused(lambda: channel.unary_unary("/calls/fail")(b"", timeout=PATIENCE))
    assert error.code() == grpc.StatusCode.FAILED_PRECONDITION, error
    assert error.details() == "not now: 100 % sure, schön", error
    error = refused(lambda: channel.unary_unary("/calls/none")(b"", timeout=PATIENCE))
    assert error.code() == grpc.StatusCode.UNIMPLEMENTED, error
    print("status")

    began = time.monotonic()
    error = refused(lambda: channel.unary_unary("/calls/late")(b"", timeout=0.5))
    assert error.code() == grpc.StatusCode.DEADLINE_EXCEEDED and time.monotonic() - began < 10, error
    assert channel.unary_unary("/calls/has_left")(b"", timeout=PATIENCE) == b"yes"
    print("deadline")

    numbers = list(channel.unary_stream("/calls/count")(b"2000", timeout=PATIENCE))
    assert numbers == [b"%d" % number for number in range(2000)], len(numbers)
    print("server streaming")

    assert channel.stream_unary("/calls/total")((b"x" * size for size in range(2000)), timeout=PATIENCE) == b"1999000"
    print("client streaming")

    # One message after the other, each answered before the next is sent.
    heard = threading.Semaphore(0)

    def say():
        for number in range(200):
            yield b"" if number % 2 else b"%d" % number
            assert heard.acquire(timeout=PATIENCE)

    replies = []
    for reply in channel.stream_stream("/calls/echo")(say(), timeout=PATIENCE):
        replies.append(reply)
        heard.release()
    assert replies == [b"" if number % 2 else b"%d" % number for number in range(200)], replies
    print("both ways")


if sys.argv[1] == "serve":
    serve()
else:
    call(*sys.argv[2:])
