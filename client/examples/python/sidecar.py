"""A small client for the HTTP API of the SealMQ sidecar. It needs only Python 3.10 or later."""

import base64
import http.client
import json
import time
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any


class SidecarError(Exception):
    """A request has failed. If the outcome is "unknown", it may have taken effect nevertheless."""

    def __init__(self, problem: dict[str, Any], retry_after: float = 1) -> None:
        super().__init__(f"{problem['code']}: {problem['detail']}. {problem['hint']}")
        self.code: str = problem["code"]
        self.outcome: str = problem["outcome"]
        self.retryable: bool = problem["retryable"]
        self.retry_after = retry_after


@dataclass
class Message:
    handle: str
    sender: str
    failures: int
    headers: dict[str, str]
    body: bytes | None  # None for a large message


class Sidecar:
    def __init__(self, url: str, token_file: Path, retry_seconds: float = 60) -> None:
        self.url = url
        self.token_file = token_file
        self.retry_seconds = retry_seconds
        # By default, urllib would send the token and the plaintext to the proxy in $http_proxy.
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def ensure_mailbox(self, name: str, settings: dict[str, str]) -> None:
        self._call_json("PUT", mailbox_path(name), {"settings": settings})

    def send(self, mailbox: str, body: bytes, *, key: str, content_type: str) -> bool:
        """Sends a message. Returns False if it was stored before with the same idempotency key."""
        headers = {"Idempotency-Key": key, "Content-Type": content_type}
        return not self._call("POST", mailbox_path(mailbox) + "/messages", body, headers)["duplicate"]

    def receive(self, mailbox: str, limit: int = 1) -> list[Message]:
        """Waits up to 20 seconds for messages."""
        answer = self._call("POST", f"{mailbox_path(mailbox)}/receive?wait=20s&max={limit}", None, {})
        return [
            Message(
                handle=item["handle"],
                sender=item["sender"],
                failures=item["failures"],
                headers=item.get("headers", {}),
                body=None if item["body"] is None else base64.b64decode(item["body"]),
            )
            for item in answer["items"]
        ]

    # With one handle in a request, a failure is always an error status. Several handles can give the status 207.

    def ack(self, message: Message) -> None:
        self._call_json("POST", "/v1/ack", {"handles": [message.handle]})

    def retry_later(self, message: Message, reason: str) -> None:
        """Counts a failure. The delay doubles with each failure, up to five minutes."""
        delay = f"{min(2**message.failures, 300)}s"
        self._call_json(
            "POST", "/v1/nack", {"handles": [message.handle], "fail": True, "delay": delay, "reason": reason}
        )

    def dead_letter(self, message: Message, reason: str) -> None:
        self._call_json("POST", "/v1/nack", {"handles": [message.handle], "final": True, "reason": reason})

    def _call_json(self, method: str, path: str, document: dict[str, Any]) -> Any:
        return self._call(method, path, json.dumps(document).encode(), {"Content-Type": "application/json"})

    def _call(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Any:
        """Makes a request, and retries it. That is safe because every send has an idempotency key."""
        deadline = time.monotonic() + self.retry_seconds
        while True:
            try:
                return self._attempt(method, path, body, headers)
            except SidecarError as error:
                if not error.retryable or time.monotonic() > deadline:
                    raise
                time.sleep(error.retry_after)

    def _attempt(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Any:
        token = self.token_file.read_text().split()[0]  # The token may be replaced while the program runs.
        request = urllib.request.Request(
            self.url + path, body, {"Authorization": f"Bearer {token}", **headers}, method=method
        )
        try:
            # The timeout is longer than the long poll and the sidecar's own timeout together.
            with self.opener.open(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                if error.headers.get_content_type() != "application/problem+json":
                    raise
                raise SidecarError(json.load(error), float(error.headers.get("Retry-After", 1))) from None
        except (OSError, http.client.HTTPException) as error:
            hint = f"Check that a sidecar is running at {self.url}"
            problem = {"code": "no_answer", "detail": str(error), "hint": hint, "outcome": "unknown", "retryable": True}
            raise SidecarError(problem) from error


def mailbox_path(name: str) -> str:
    return "/v1/mailboxes/" + urllib.parse.quote(name, safe="")
