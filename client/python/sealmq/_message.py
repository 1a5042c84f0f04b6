"""A received message of the blocking client."""

from __future__ import annotations

from typing import Unpack

from . import _calls
from ._help import list_options
from ._models import Delivery, Document, Sent
from ._options import Body, Duration, ReplyOptions
from ._tracing import Tracer
from ._transport import Transport


@list_options
class Message(Delivery):
    """A leased message. After `receive`, settle it with `ack` or `nack`. In `work`, the handler's result does that."""

    def __init__(self, document: Document, transport: Transport, tracer: Tracer) -> None:
        super().__init__(document)
        self._transport = transport
        self._tracer = tracer

    def ack(self) -> None:
        """Acknowledge the message, so that it is not delivered again."""
        self._transport.perform(_calls.settle("ack", [self])[0])

    def nack(
        self,
        *,
        delay: Duration | None = None,
        fail: bool = False,
        final: bool = False,
        release: bool = False,
        reason: str | None = None,
    ) -> None:
        """Return the message to its mailbox.

        Args:
            delay: Deliver it again after this time, at most 12 hours, instead of at once.
            fail: Count a failure. Without a delay, the message then waits for the mailbox's backoff.
            final: Move it to the dead-letter queue.
            release: Do not count this delivery as an attempt.
            reason: Is encrypted, and stored as its last error.
        """
        self._has_failed_nack = True
        self._transport.perform(_calls.nack(self, delay, reason, fail=fail, final=final, release=release))
        self._is_returned = True
        self._has_failed_nack = False

    def extend(self, lease: Duration | None = None) -> None:
        """Make the lease end after this time from now. `work` does that by itself."""
        self._transport.perform(_calls.settle("extend", [self], lease=lease)[0])

    def reply(self, body: Body, *, timeout: Duration | None = None, **options: Unpack[ReplyOptions]) -> Sent:
        """Send a reply to the mailbox in `reply_to`. Do that before the message is settled.

        Args:
            timeout: How long this call waits, in place of the client's timeout.
        """
        call = _calls.reply(self.handle, body, timeout, options)
        with self._tracer.trace_send("send", self.reply_to or "", call):
            return self._transport.perform(call)
