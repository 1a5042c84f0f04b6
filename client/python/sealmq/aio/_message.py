"""A received message of the asyncio client."""

from __future__ import annotations

from typing import Unpack

from .. import _calls, _message
from .._help import describe_like
from .._models import Delivery, Document, Sent
from .._options import Body, Duration, ReplyOptions
from .._tracing import Tracer
from ._transport import Transport


@describe_like(_message.Message)
class Message(Delivery):
    """A leased message. It has the methods of `sealmq.Message`."""

    def __init__(self, document: Document, transport: Transport, tracer: Tracer) -> None:
        super().__init__(document)
        self._transport = transport
        self._tracer = tracer

    async def ack(self) -> None:
        await self._transport.perform(_calls.settle("ack", [self])[0])

    async def nack(
        self,
        *,
        delay: Duration | None = None,
        fail: bool = False,
        final: bool = False,
        release: bool = False,
        reason: str | None = None,
    ) -> None:
        self._has_failed_nack = True
        await self._transport.perform(_calls.nack(self, delay, reason, fail=fail, final=final, release=release))
        self._is_returned = True
        self._has_failed_nack = False

    async def extend(self, lease: Duration | None = None) -> None:
        await self._transport.perform(_calls.settle("extend", [self], lease=lease)[0])

    async def reply(self, body: Body, *, timeout: Duration | None = None, **options: Unpack[ReplyOptions]) -> Sent:
        call = _calls.reply(self.handle, body, timeout, options)
        with self._tracer.trace_send("send", self.reply_to or "", call):
            return await self._transport.perform(call)
