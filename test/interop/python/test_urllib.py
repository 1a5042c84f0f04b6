"""Tests of the HTTP API with Python's standard library.

TestPythonStandardLibrary runs them, and plays the part of the Go client.
"""

import base64
import json
import os
import unittest
import urllib.error
import urllib.request

GREETING = 'Grüße, 世界 🦭 <&> "quoted"\\\r\n\t'.encode()
BLOB = b"\x00\xff\xfe\x80binary"
NAME = os.environ["SIDECAR_NAME"]

opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(method, path, body=None, headers=None):
    headers = {"Authorization": "Bearer " + os.environ["SIDECAR_TOKEN"], **(headers or {})}
    if isinstance(body, dict):
        body, headers["Content-Type"] = json.dumps(body).encode(), "application/json"
    with opener.open(urllib.request.Request(os.environ["SIDECAR_URL"] + path, body, headers, method=method)) as answer:
        return answer.read()


def call(method, path, body=None, headers=None):
    return json.loads(request(method, path, body, headers))


def create(name, **settings):
    path = f"/v1/mailboxes/{NAME}.{name}"
    call("PUT", path, {"settings": settings})
    return path


def take(mailbox, n):
    messages = []
    while len(messages) < n:
        messages += call("POST", f"{mailbox}/receive?wait=10s&lease=1h&max={n - len(messages)}")["items"]
    return messages


def settle(verdict, messages, **more):
    assert call("POST", "/v1/" + verdict, {"handles": [m["handle"] for m in messages], **more})["failed"] == 0


def bodies(messages):
    return [base64.b64decode(m["body"]) for m in messages]


class Urllib(unittest.TestCase):
    def test_send_options(self):
        mailbox = create("options")
        headers = {"Idempotency-Key": "order-17", "Sealmq-TTL": "1h", "Sealmq-Header": "Town=K%C3%B6ln, a=b"}
        self.assertFalse(call("POST", mailbox + "/messages", BLOB, headers)["duplicate"])
        self.assertTrue(call("POST", mailbox + "/messages", BLOB, headers)["duplicate"])
        call("POST", mailbox + "/messages", b"later", {"Sealmq-Delay": "30m"})
        call("POST", mailbox + "/messages", b"urgent", {"Sealmq-Priority": "urgent"})
        messages = call("POST", mailbox + "/receive?wait=20s&max=10")["items"]
        self.assertEqual(bodies(messages), [b"urgent", BLOB])
        self.assertEqual(messages[1]["headers"], {"Town": "Köln", "a": "b"})

    def test_batch_in_order(self):
        mailbox = create("ordered")
        call("POST", mailbox + "/batch", {"messages": [{"text": t, "order_key": t[0]} for t in ("a1", "a2", "b1")]})
        heads = take(mailbox, 2)
        self.assertEqual(bodies(heads), [b"a1", b"b1"])
        settle("ack", heads)
        self.assertEqual(bodies(take(mailbox, 1)), [b"a2"])

    def test_verdicts_and_peek(self):
        mailbox = create("verdicts")
        call("POST", mailbox + "/messages", b"poison")
        first = take(mailbox, 1)
        settle("extend", first, lease="2h")
        settle("nack", first, release=True)
        settle("nack", take(mailbox, 1), final=True, reason="cannot be parsed")
        self.assertEqual(bodies(call("GET", mailbox + "/messages?state=dead")["items"]), [b"poison"])

    def test_large_body_in_chunks(self):
        mailbox = create("large", opens="large")
        chunks = [os.urandom(1 << 20) for _ in range(3)]
        call("POST", mailbox + "/messages", iter(chunks))
        [m] = take(mailbox, 1)
        self.assertTrue(request("GET", m["body_url"]) == b"".join(chunks))
        settle("ack", [m])

    def test_problems(self):
        for status, method, path, body, headers in [
            (401, "GET", "/v1/openapi.json", None, {"Authorization": "Bearer wrong"}),
            (403, "PUT", "/v1/mailboxes/other.queue", None, None),
            (404, "POST", f"/v1/mailboxes/{NAME}.missing/messages", b"x", None),
            (400, "POST", "/v1/ack", {"handels": []}, None),
            # This client writes the whole body before it reads the answer.
            (401, "POST", f"/v1/mailboxes/{NAME}.missing/messages", b"x" * 200_000, {"Authorization": "Bearer wrong"}),
        ]:
            with self.subTest(path), self.assertRaises(urllib.error.HTTPError) as raised:
                request(method, path, body, headers)
            with raised.exception as answer:
                self.assertEqual((answer.code, answer.headers["Content-Type"]), (status, "application/problem+json"))
                self.assertTrue(json.load(answer)["detail"])

    def test_go_client(self):
        inbox = create("inbox")
        call("POST", f"/v1/mailboxes/go.{NAME}/messages", GREETING, {"Sealmq-Header": f"lang={NAME}"})
        messages = take(inbox, 2)
        self.assertEqual(bodies(messages), [GREETING, BLOB])
        self.assertEqual((messages[0]["sender"], messages[0]["headers"]), ("go", {"lang": "go"}))
        settle("ack", messages)


if __name__ == "__main__":
    unittest.main()
