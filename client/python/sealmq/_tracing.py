"""Passes the trace context on in messages, and creates OpenTelemetry spans if that is asked for."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from ._calls import Call
from ._errors import NeverAgain, NotNow, SealMQError, make_config_error, unwrap_verdict
from ._models import Delivery
from ._scopes import NO_SCOPE
from ._version import __version__

if TYPE_CHECKING:
    from opentelemetry.trace import Span

_handled: ContextVar[Delivery | None] = ContextVar("sealmq_handled", default=None)


def _pick_trace_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the trace among the headers of a message. A sender must not be able to make a request invalid."""
    picked = {name: headers[name] for name in ("traceparent", "tracestate") if name in headers}
    return {name: text.strip() for name, text in picked.items() if text.isascii() and text.isprintable()}


def find_trace() -> dict[str, str]:
    """Return the headers of OpenTelemetry's current span, or else the trace of the message that is being handled."""
    headers: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:  # Otherwise the program has no span.
        with suppress(Exception):  # A trace never fails a send.
            from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

            TraceContextTextMapPropagator().inject(headers)
    handled = _handled.get()
    return _pick_trace_headers(headers or (handled.headers if handled else {}))


class Tracer:
    """Gives the messages that a handler sends the trace of the message that it handles."""

    @contextmanager
    def trace_send(self, operation: str, destination: str, call: Call[Any]) -> Iterator[None]:
        """Add the present trace to the request of a send."""
        handled = _handled.get()
        if handled:
            call.headers.update(_pick_trace_headers(handled.headers))
        yield

    def trace_handler(self, source: str, message: Delivery) -> AbstractContextManager[None]:
        """Note the message in the job's context, which ends with the job."""
        _handled.set(message)
        return NO_SCOPE


class _OpenTelemetryTracer(Tracer):
    """Creates the spans of docs/reference/tracing.md for sends and handlers."""

    def __init__(self) -> None:
        try:
            from opentelemetry import context, trace
            from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
        except ImportError:
            raise make_config_error("tracing needs OpenTelemetry", "Install opentelemetry-api") from None
        self._api = trace
        self._no_parent = context.Context()
        self._tracer = trace.get_tracer("sealmq", __version__)
        self._propagator = TraceContextTextMapPropagator()

    @contextmanager
    def trace_send(self, operation: str, destination: str, call: Call[Any]) -> Iterator[None]:
        attributes = _describe(operation, "send", destination)
        span = self._tracer.start_span(f"{operation} {destination}", None, self._api.SpanKind.PRODUCER, attributes)
        with self._use_span(span):
            self._propagator.inject(call.headers)
            yield

    @contextmanager
    def trace_handler(self, source: str, message: Delivery) -> Iterator[None]:
        attributes = _describe("process", "process", message.mailbox)
        attributes["messaging.message.id"] = message.id
        attributes["messaging.sealmq.message.delivery_attempt"] = message.attempt
        if source != message.mailbox:
            attributes["messaging.destination.template"] = source
        parent = self._propagator.extract(_pick_trace_headers(message.headers), self._no_parent)
        span = self._tracer.start_span(f"process {source}", parent, self._api.SpanKind.CONSUMER, attributes)
        with super().trace_handler(source, message), self._use_span(span, in_handler=True):
            yield

    @contextmanager
    def _use_span(self, span: Span, in_handler: bool = False) -> Iterator[None]:
        # The text of an exception may be confidential, so the span gets only its kind.
        with self._api.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
            try:
                yield
            except Exception as raised:
                error = unwrap_verdict(raised)
                if isinstance(error, NotNow):
                    raise
                kind = "never_again" if isinstance(error, NeverAgain) else "failed"
                is_ours = isinstance(error, SealMQError) and not in_handler
                span.set_attribute("error.type", getattr(error, "code", kind) if is_ours else kind)
                span.set_status(self._api.StatusCode.ERROR)
                raise


def _describe(name: str, kind: str, destination: str) -> dict[str, str | int]:
    return {
        "messaging.system": "sealmq",
        "messaging.operation.name": name,
        "messaging.operation.type": kind,
        "messaging.destination.name": destination,
    }


def make_tracer(with_spans: bool | None) -> Tracer:
    return _OpenTelemetryTracer() if with_spans else Tracer()
