"""Makes the calls of the outage clients that use grpcio.

suites/go/outage/grpcio.go sends one order per line of input, and reads one reply per line of output.
Requests and responses stay encoded, so no generated code is needed.
"""

import asyncio
import base64
import json
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc

Order = dict[str, Any]

OPTIONS: list[tuple[str, int | str]] = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", -1),
    # Each channel stands for a separate program, so channels share no connection.
    ("grpc.use_local_subchannel_pool", 1),
    # The random part of a longer pause would decide how soon a client recovers.
    ("grpc.max_reconnect_backoff_ms", 1000),
    # A target with several addresses is not a name that a certificate can have.
    ("grpc.ssl_target_name_override", "127.0.0.1"),
]


def reply(order: Order, response: bytes = b"", error: str = "") -> None:
    encoded = base64.b64encode(response).decode()
    print(json.dumps({"id": order["id"], "response": encoded, "error": error}), flush=True)


def open_channel(order: Order) -> grpc.aio.Channel:
    if "certificates" not in order:
        return grpc.aio.insecure_channel(order["target"], OPTIONS)

    names = ("ca.crt", "client.key", "client.crt")
    files = [Path(order["certificates"], name).read_bytes() for name in names]
    return grpc.aio.secure_channel(order["target"], grpc.ssl_channel_credentials(*files), OPTIONS)


async def report_connections(channel: grpc.aio.Channel, order: Order) -> None:
    while True:
        state = channel.get_state()
        if state == grpc.ChannelConnectivity.READY:
            reply(order)
        await channel.wait_for_state_change(state)


async def keep_open(request: bytes) -> AsyncIterator[bytes]:
    """Sends one request. grpc-proxy would end the stream if the client closed its half."""
    yield request
    await asyncio.Event().wait()


async def make_call(channel: grpc.aio.Channel, order: Order) -> None:
    request = base64.b64decode(order.get("request", ""))
    settings = {"timeout": order.get("timeout"), "metadata": tuple(order.get("metadata", {}).items())}

    try:
        if order["kind"] == "unary":
            reply(order, await channel.unary_unary(order["method"])(request, **settings))
            return
        async for response in channel.stream_stream(order["method"])(keep_open(request), **settings):
            reply(order, response)
        reply(order, error="the stream has ended")
    except grpc.aio.AioRpcError as error:
        reply(order, error=f"{error.code().name}: {error.details()}")


async def main() -> None:
    loop = asyncio.get_running_loop()
    orders = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(orders), sys.stdin)

    channels: dict[int, grpc.aio.Channel] = {}
    tasks: dict[int, asyncio.Task[None]] = {}
    async for line in orders:
        order = json.loads(line)
        number = order["id"]
        if order["kind"] == "open":
            channels[number] = open_channel(order)
            tasks[number] = loop.create_task(report_connections(channels[number], order))
        elif order["kind"] == "cancel":
            tasks.pop(number).cancel()
        else:
            tasks[number] = loop.create_task(make_call(channels[order["channel"]], order))

    # The open calls have no reader any more, so there is nothing to shut down in order.
    os._exit(0)


if __name__ == "__main__":
    asyncio.run(main())
