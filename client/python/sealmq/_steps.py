"""Notices a handler that sends two bodies as one step. The sidecar keeps nothing for a step, so it cannot."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

from ._errors import make_argument_error
from ._models import Delivery, Document
from ._options import split_step

_REUSE: Document = {
    "code": "id_conflict",
    "status": 409,
    "detail": "this delivery has already sent another body as the same step",
    "hint": "Give each message its own step name",
    "outcome": "definite",
    "retryable": False,
}


class StepCheck:
    """Checks the results of one message. It accepts them all unless the message is a step of a `Delivery`."""

    def __init__(self, options: Mapping[str, Any], body: bytes | None) -> None:
        self._completed: dict[tuple[str, str], bytes] | None = None
        if options.get("step") is None:
            return
        source, self._name = split_step(options["step"])
        if body is None:
            raise make_argument_error("the body of a step cannot be a stream", "Pass up to 1 MiB as bytes")
        if isinstance(source, Delivery):
            self._completed = source._completed_steps
            self._digest = hashlib.sha256(body).digest()

    def complete(self, mailbox: str, result: Document) -> Document:
        """Note that a mailbox has the message. The result becomes a failure if the step has had another body."""
        if self._completed is None or not result.get("ok", True):
            return result
        if self._completed.setdefault((mailbox, self._name), self._digest) == self._digest:
            return result
        return {**result, "ok": False, "error": _REUSE}
