"""The Python client of SealMQ, an end-to-end encrypted message queue.

    import sealmq

    with sealmq.connect() as mq:  # reads SEALMQ_CREDENTIALS
        mq.send("billing.orders", b"order 17", idempotency_key="order-17")
        mq.work("shop.jobs", handle, concurrency=8, time_limit=60)

The package has no cryptography. It contains the program sealmq, and starts it as a private child process that seals and
opens the messages. For asyncio, use `sealmq.aio.connect`. For tests, see `sealmq.testing`.
"""

from ._client import Client, connect
from ._errors import (
    BatchError,
    ConfigError,
    ConflictError,
    InvalidRequestError,
    KeyChangedError,
    LeaseLostError,
    NeverAgain,
    NotFoundError,
    NotNow,
    PermissionDeniedError,
    PublishError,
    SealMQError,
    ThrottledError,
    UnavailableError,
)
from ._message import Message
from ._models import Contents, Copy, Deleted, Mailbox, Published, Requeued, Restore, Sent, StoredMessage
from ._options import ConnectOptions, Duration, Handler, Outgoing, SendOptions, WorkOptions
from ._settings import MailboxSettings
from ._version import __version__

__all__ = [
    "BatchError",
    "Client",
    "ConfigError",
    "ConflictError",
    "ConnectOptions",
    "Contents",
    "Copy",
    "Deleted",
    "Duration",
    "Handler",
    "InvalidRequestError",
    "KeyChangedError",
    "LeaseLostError",
    "Mailbox",
    "MailboxSettings",
    "Message",
    "NeverAgain",
    "NotFoundError",
    "NotNow",
    "Outgoing",
    "PermissionDeniedError",
    "PublishError",
    "Published",
    "Requeued",
    "Restore",
    "SealMQError",
    "SendOptions",
    "Sent",
    "StoredMessage",
    "ThrottledError",
    "UnavailableError",
    "WorkOptions",
    "__version__",
    "connect",
]
