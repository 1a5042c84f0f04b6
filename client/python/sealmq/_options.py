"""The keyword arguments of calls, and their forms in the HTTP API."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, Literal, Protocol, TypeAlias, TypedDict, Unpack
from urllib.parse import quote

from ._errors import make_argument_error
from ._settings import DURATION_SETTINGS

Duration: TypeAlias = timedelta | float
"""A length of time. A number means seconds."""

Body: TypeAlias = bytes | bytearray | memoryview | str
State: TypeAlias = Literal["ready", "leased", "delayed", "waiting", "dead", "retained"]
Priority: TypeAlias = Literal["low", "normal", "high", "urgent"]


class StepInput(Protocol):
    """A leased message."""

    @property
    def step_origin(self) -> str: ...


class ConnectOptions(TypedDict, total=False):
    """The options of `connect`. None stands for an option that is left out, here and in all other calls.

    Attributes:
        credentials: The text of a credentials file, in place of its path.
        identity: With a context file, the identity directory to use.
        timeout: How long a call waits for the cluster. The default is 30 seconds.
        outage_timeout: Once the cluster has been unreachable for this long, calls fail at once. Workers and acks keep
            waiting. By default, each call waits for its timeout.
        tracing: Create OpenTelemetry spans, and pass their context on in messages.
        memory: The child's --memory, which limits the bodies under way. The default of "1GiB" allows 42 streams at a
            time.
        program: The program sealmq, in place of $SEALMQ_PROGRAM or the one in the package.
        runtime_dir: Where the private directory with the child's socket is created. The default is the temporary
            directory.
        url: The URL of a sidecar that is already running. No child is started.
        token: The token of that sidecar. The default is $SEALMQ_SIDECAR_TOKEN.
        ca_file: The certificate authorities of an https URL. The default is the system's.
    """

    credentials: str | None
    identity: str | None
    timeout: Duration | None
    outage_timeout: Duration | None
    tracing: bool | None
    memory: int | str | None
    program: str | os.PathLike[str] | None
    runtime_dir: str | os.PathLike[str] | None
    url: str | None
    token: str | None
    ca_file: str | os.PathLike[str] | None


class ReplyOptions(TypedDict, total=False):
    """The options that a reply can have.

    Attributes:
        idempotency_key: Sends with the same key are stored once, so the send is safe to repeat.
        step: A leased message or its `step_origin`, and a name, such as `(message, "bill")`. It replaces the
            idempotency key. All deliveries of that message store the step once, and the first body wins. Send it on
            every delivery, never behind an inbox, and before the ack. After a restore of the cluster, a step of an
            earlier delivery raises LeaseLostError.
        content_type: The media type of the body, such as "application/json".
        headers: Up to 1 KiB of your own headers, which are encrypted with the body.
        ttl: The message expires after this time, from one minute.
        priority: One of "low", "normal", "high" and "urgent".
        compress: Compress the body if the mailbox allows that. Do not use it where others' text stands next to a
            secret.
    """

    idempotency_key: str | None
    step: tuple[StepInput | str, str] | None
    content_type: str | None
    headers: Mapping[str, str] | None
    ttl: Duration | None
    priority: Priority | None
    compress: bool | None


class MessageOptions(ReplyOptions, total=False):
    """The options that each message of a batch can have.

    Attributes:
        order_key: Messages with the same ordering key are handled one after another.
        delay: Deliver the message only after this time.
        deliver_at: Deliver the message only from this time on. It needs a time zone.
        reply_to: The service's own mailbox in which it expects a reply.
        correlation: An ID that a reply repeats.
        receipt_to: The service's own mailbox for a receipt.
    """

    order_key: str | None
    delay: Duration | None
    deliver_at: datetime | None
    reply_to: str | None
    correlation: bytes | None
    receipt_to: str | None


class SendOptions(MessageOptions, total=False):
    """The options of a send.

    Attributes:
        owner: The service that must own the mailbox.
    """

    owner: str | None


class RequestOptions(TypedDict, total=False):
    """The options of a request that waits for its reply. See `SendOptions`."""

    content_type: str | None
    headers: Mapping[str, str] | None
    ttl: Duration | None
    priority: Priority | None
    compress: bool | None
    order_key: str | None
    owner: str | None


class ReceiveOptions(TypedDict, total=False):
    """The options that `receive` and `work` share.

    Attributes:
        lease: How long a message stays hidden from other receivers. The default is the mailbox's setting.
        per_key: How many messages of one ordering key may be leased at a time.
        expired: Also accept requeued dead letters that are too old for other receivers.
    """

    lease: Duration | None
    per_key: int | None
    expired: bool | None


class WorkOptions(ReceiveOptions, total=False):
    """The options of `work`.

    Attributes:
        concurrency: How many handlers run at a time. The default is 1.
        time_limit: How long a handler may take before it is cancelled. By default, and with 0, there is no limit.
        grace: How long running handlers may take after a stop, or after their time limit. The default is 20 seconds.
        around: Takes the message of each job, and returns a context manager that surrounds its handler and ends before
            the ack. It can replace the handler's exception by raising another, but cannot swallow it.
    """

    concurrency: int | None
    time_limit: Duration | None
    grace: Duration | None
    around: Callable[[Any], AbstractContextManager[object] | AbstractAsyncContextManager[object]] | None


class Outgoing:
    """A message of a batch that has options."""

    def __init__(self, body: Body, **options: Unpack[MessageOptions]) -> None:
        check_names(options, MessageOptions)
        self.body = body
        self.options = options


class Handler:
    """A handler of `work_all` that has its own options."""

    def __init__(self, function: Callable[[Any], object], **options: Unpack[WorkOptions]) -> None:
        check_names(options, WorkOptions)
        self.function = function
        self.options = options


_DURATIONS = DURATION_SETTINGS | {"delay", "grace", "lease", "time_limit", "timeout", "ttl", "wait"}

_HEADER_BY_OPTION = {
    "compress": "Sealmq-Compress",
    "content_type": "Content-Type",
    "correlation": "Sealmq-Correlation",
    "delay": "Sealmq-Delay",
    "deliver_at": "Sealmq-Deliver-At",
    "idempotency_key": "Idempotency-Key",
    "order_key": "Sealmq-Order-Key",
    "owner": "Sealmq-Owner",
    "priority": "Sealmq-Priority",
    "receipt_to": "Sealmq-Receipt-To",
    "reply_to": "Sealmq-Reply-To",
    "require_all": "Sealmq-Require-All",
    "step": "Sealmq-Step",
    "ttl": "Sealmq-TTL",
}


def check_names(options: Mapping[str, object], allowed: type) -> None:
    """Refuse a keyword argument that a TypedDict does not have, as a function with those parameters would."""
    for name in options:
        if name not in allowed.__annotations__:
            raise TypeError(f"unexpected keyword argument {name!r}; the options are {sorted(allowed.__annotations__)}")


def to_seconds(name: str, value: object) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float) or isinstance(seconds, bool):
        raise TypeError(f"{name} must be a timedelta or a number of seconds")
    if not 0 <= seconds < math.inf:
        raise make_argument_error(f"{name} must be finite, and not negative")
    return seconds


def to_bytes(body: Body) -> bytes:
    if isinstance(body, str):
        return body.encode()
    if not isinstance(body, bytes | bytearray | memoryview):
        raise TypeError(
            f"the body must be bytes or str, not {type(body).__name__}: encode it first, as with json.dumps"
        )
    return bytes(body)


def split_step(step: object) -> tuple[StepInput | str, str]:
    if not (isinstance(step, tuple) and len(step) == 2 and isinstance(step[1], str)):
        raise TypeError("step must be a tuple of a received message and a name")
    source, name = step
    if not isinstance(source, str) and not hasattr(source, "step_origin"):
        raise make_argument_error("a step needs a message that was received with a lease, or its step_origin")
    return source, name


def encode_fields(options: Mapping[str, object]) -> dict[str, Any]:
    """Return the options that are not None, in the form of JSON fields."""
    return {name: _encode_value(name, value) for name, value in options.items() if value is not None}


def _encode_value(name: str, value: object) -> object:
    value = _to_plain(value)
    if name in _DURATIONS and not isinstance(value, str):
        return f"{math.ceil(round(to_seconds(name, value) * 1000, 3))}ms"
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise make_argument_error(f"{name} has no time zone", "Use datetime.now(timezone.utc), or astimezone()")
        return value.isoformat()
    if name == "correlation":
        return memoryview(value).hex()  # type: ignore[arg-type]  # It raises the TypeError.
    if name == "step":
        source, step_name = split_step(value)
        return f"{source if isinstance(source, str) else source.step_origin} {_to_plain(step_name)}"
    if isinstance(value, Mapping):
        return dict(value)
    return value


def _to_plain(value: object) -> object:
    """Return the value of an enum's member that is also a str or an int, as JSON does. str() would give its name."""
    return value.value if isinstance(value, Enum) and isinstance(value, str | int) else value


def encode_texts(options: Mapping[str, object]) -> dict[str, str]:
    """Return the options that are not None, in the form of parameters."""
    return {name: _to_text(name, value) for name, value in encode_fields(options).items()}


def _to_text(name: str, value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, bytes | dict | list | tuple):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    return str(value)


def encode_headers(options: Mapping[str, Any]) -> dict[str, str]:
    """Return the options of a message as the headers of a request."""
    headers = {}
    for name, value in encode_fields(options).items():
        if name != "headers":
            headers[_HEADER_BY_OPTION[name]] = _check_header(name, _to_text(name, value))
        elif value:
            headers["Sealmq-Header"] = ",".join(f"{quote(k, '')}={quote(v, '')}" for k, v in value.items())
    return headers


def _check_header(name: str, text: str) -> str:
    # HTTP drops the spaces around a value, so two different keys would become the same.
    if text != text.strip(" ") or any(c < " " or c == "\x7f" for c in text):
        raise make_argument_error(f"{name} has a control character, or begins or ends with a space")
    return text
