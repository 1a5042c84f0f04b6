"""Tests of a client that TestGeneratedClient has generated from the OpenAPI file."""

import base64
import os
import unittest

import openapi_client as generated

configuration = generated.Configuration(host=os.environ["SIDECAR_URL"])
configuration.access_token = os.environ["SIDECAR_TOKEN"]
api = generated.DefaultApi(generated.ApiClient(configuration))
NAME = os.environ["SIDECAR_NAME"]
BLOB = b"\x00\xff\xfe\x80binary"


def create(name):
    return api.ensure_mailbox(f"{NAME}.{name}").name


class GeneratedClient(unittest.TestCase):
    def test_request_and_reply(self):
        jobs, answers = create("jobs"), create("answers")
        api.send(jobs, body=BLOB, sealmq_header="a=1,b=2", sealmq_reply_to=answers)
        [m] = api.receive(jobs, wait="20s").items
        self.assertEqual((base64.b64decode(m.body), m.headers), (BLOB, {"a": "1", "b": "2"}))
        api.reply(m.handle, body=b"done")
        api.ack(generated.AckRequest(handles=[m.handle]))
        [reply] = api.receive(answers, wait="20s").items
        self.assertEqual(base64.b64decode(reply.body), b"done")

    def test_publish_and_pages(self):
        news = create("news.eu")
        for body in b"first", b"second":
            api.publish(f"{NAME}.news.*", body=body, sealmq_owner=NAME)
        [m] = api.peek(news, after=api.peek(news, max=1).next).items
        self.assertEqual(api.peek_body(news, m.seq), b"second")


if __name__ == "__main__":
    unittest.main()
