"""Handlers that name their user to Sentry and fail, eight at a time. The reports go to sentry.log, and to no server."""

import asyncio
import json
import threading
from contextlib import contextmanager

import sealmq
import sentry_sdk
from sentry_sdk.integrations.dedupe import DedupeIntegration

_threads, _tasks = threading.Barrier(8), asyncio.Barrier(8)


class LocalTransport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            with open("sentry.log", "ab", buffering=0) as log:
                log.write(json.dumps(event).encode() + b"\n")


def fail(message):
    sentry_sdk.set_user({"id": message.text()})
    _threads.wait()
    raise RuntimeError(message.text())


async def fail_async(message):
    sentry_sdk.set_user({"id": message.text()})
    await _tasks.wait()
    raise RuntimeError(message.text())


@contextmanager
def report_job(message):
    """The hook that the guide of 0.7.0 printed."""
    with sentry_sdk.isolation_scope():
        try:
            yield
        except sealmq.NotNow:
            raise
        except Exception:
            sentry_sdk.capture_exception()
            raise


# Sentry's own check for duplicates would hide a second report.
sentry_sdk.init(transport=LocalTransport(), disabled_integrations=[DedupeIntegration()])
