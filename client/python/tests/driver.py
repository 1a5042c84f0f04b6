"""Lets the conformance suite operate this client. See client/conformance/README.md."""

import base64
import contextlib
import io
import json
import re
import sys
import threading
import time

import sealmq

LACKS = ["fanout", "labels", "receipts", "renew_keys", "without_files", "resume"]
PATIENCE = 600


def seconds(milliseconds):
    return milliseconds and milliseconds / 1000


def encode(body):
    return base64.b64encode(body).decode()


def break_after(body):
    yield body
    raise OSError("the stream broke")


def list_copies(copies):
    return [{"mailbox": c.mailbox, "code": c.error.code if c.error else "ok", "shared": c.shared} for c in copies]


def describe_sent(sent):
    return {"id": sent.id, "duplicate": sent.duplicate, "differs": sent.differs}


class Driver:
    def __init__(self):
        self.mq = None
        self.held = []
        self.source = None

    def build_options(self, r):
        options = {name: r.get(name) for name in ("order_key", "priority", "compress", "headers", "content_type")}
        options |= {"reply_to": r.get("reply_to"), "receipt_to": r.get("receipt_to"), "idempotency_key": r.get("key")}
        options |= {"delay": seconds(r.get("delay")), "ttl": seconds(r.get("ttl"))}
        options["correlation"] = bytes.fromhex(r.get("correlation", ""))
        if "step" in r:
            options["step"] = (r.get("origin") or self.held[int(r["ref"])], r["step"])
        return {name: value for name, value in options.items() if value}

    def hello(self, r):
        return {"name": "Python", "lacks": LACKS}

    def connect(self, r):
        self.disconnect(r)
        self.mq = sealmq.connect(r["context"], identity=r.get("as"), timeout=PATIENCE)

    def disconnect(self, r):
        if self.mq:
            self.mq.close()

    def health(self, r):
        return {"ok": self.mq.is_ready()}

    def ensure(self, r):
        settings = r.get("settings", {})
        settings |= {name: seconds(settings[name]) for name in ("lease", "keep", "ttl") if name in settings}
        settings |= {"opens": ",".join(settings["opens"])} if "opens" in settings else {}
        return {"created": self.mq.ensure_mailbox(r["mailbox"], signed=r.get("signed", False), **settings).created}

    set = ensure

    def show(self, r):
        box = self.mq.show_mailbox(r["mailbox"])
        lease = re.findall(r"(\d+)([hms])", box.settings["lease"])
        counts = {name: getattr(box, name) for name in ("owner", "ready", "leased", "delayed", "dead", "bytes")}
        return counts | {"lease": sum(int(n) * 1000 * 60 ** "smh".index(unit) for n, unit in lease)}

    def list(self, r):
        return [box.name for box in self.mq.mailboxes(r["mailbox"])]

    def purge(self, r):
        return {"removed": self.mq.purge_mailbox(r["mailbox"], states=r.get("states"))}

    def delete_messages(self, r):
        deleted = self.mq.delete_messages(r["mailbox"], [int(r["seq"])], leased=r.get("leased", False))
        return {"messages": deleted.messages, "leased": [str(seq) for seq in deleted.leased]}

    def delete(self, r):
        self.mq.delete_mailbox(r["mailbox"])

    def send(self, r):
        body, kind = r["body"], r.get("source", "once")
        if r.get("stream") and kind != "used":
            self.source = {"once": lambda b: iter([b]), "sized": io.BytesIO, "broken": break_after}[kind](body)
        sent = self.mq.send(r["mailbox"], self.source if r.get("stream") else body, **self.build_options(r))
        return describe_sent(sent)

    def publish(self, r):
        try:
            published = self.mq.publish(r["mailbox"], r["body"], owners=r.get("owners", []), **self.build_options(r))
        except sealmq.PublishError as error:
            published = error.published
        return {"recipients": list_copies(published.recipients), "skipped": list_copies(published.skipped)}

    def request(self, r):
        return self.describe(self.mq.request(r["mailbox"], r["body"], **self.build_options(r)))

    def describe(self, m):
        names = ["mailbox", "id", "sender", "trust", "signed", "priority", "content_type", "reply_to", "headers"]
        described = {name: getattr(m, name) for name in [*names, "inbox_key"]}
        with self.mq.open_body(m) as body:
            described |= {"body": encode(body.read()), "large": m.is_large}
        described["correlation"] = m.correlation and m.correlation.hex()
        if isinstance(m, sealmq.Message):
            self.held.append(m)
            described |= {"ref": str(len(self.held) - 1), "seq": str(m.seq), "handle": m.handle}
            described |= {"attempt": m.attempt, "failures": m.failures, "last_try": m.last_try}
            described["step_origin"] = m.step_origin
        return described

    def receive(self, r):
        count, found = r.get("count", 0), []
        options = {"lease": seconds(r.get("lease")), "per_key": r.get("per_key"), "wait": PATIENCE if count else 0}
        while True:
            messages = self.mq.receive(r["mailbox"], max_messages=min(max(count - len(found), 1), 100), **options)
            found += map(self.describe, messages)
            if len(found) >= count:
                return found

    def work(self, r):
        found, stop = [], threading.Event()
        time_limit = r["time_limit"] / 1000 if r.get("time_limit") else None

        def handle(m):
            found.append(self.describe(m))
            if len(found) == r["count"]:
                stop.set()
            while time_limit and not m.cancelled:
                time.sleep(0.01)
            if r.get("kind"):
                with contextlib.suppress(sealmq.SealMQError):
                    self.nack(r | {"ref": found[-1]["ref"]})
            elif r.get("reason") and m.attempt == 1:
                raise RuntimeError(r["reason"])

        self.mq.work(r["mailbox"], handle, stop=stop, time_limit=time_limit, own_process=False)
        return found

    def ack(self, r):
        self.held[int(r["ref"])].ack()

    def nack(self, r):
        kinds = {r["kind"]: True} if r.get("kind", "retry") != "retry" else {}
        self.held[int(r["ref"])].nack(delay=seconds(r.get("delay")), reason=r.get("reason"), **kinds)

    def extend(self, r):
        self.held[int(r["ref"])].extend(seconds(r.get("lease")))

    def reply(self, r):
        return describe_sent(self.held[int(r["ref"])].reply(r["body"], **self.build_options(r)))

    def peek(self, r):
        return [describe_stored(s) for s in self.mq.peek(r["mailbox"], states=r.get("states"))]

    def replay(self, r):
        return [describe_stored(s) for s in self.mq.replay(r["mailbox"], start=r.get("seq"))]

    def dead(self, r):
        return [{"seq": str(s.seq), "id": s.id, "reason": s.dead_reason} for s in self.mq.dead_letters(r["mailbox"])]

    def requeue(self, r):
        return {"messages": self.mq.requeue(r["mailbox"], [int(r["seq"])]).messages}

    def scheduled(self, r):
        return [{"seq": str(s.seq), "id": s.id} for s in self.mq.peek(r["mailbox"], states=["delayed"])]

    def cancel(self, r):
        if "id" in r:
            return {"messages": self.mq.cancel_sent(r["mailbox"], [r["id"]])}
        return {"messages": self.mq.cancel_scheduled(r["mailbox"], [int(r["seq"])])}

    def last_restore(self, r):
        if not (last := self.mq.last_restore()):
            return {"restored": False}
        described = {"restored": True, "incarnation": str(last.incarnation), "exact": last.exact}
        point = last.recovery_point and str(int(last.recovery_point.timestamp()))
        return described | {"from": str(last.from_incarnation), "recovery_point": point}


def describe_stored(s):
    described = {"seq": str(s.seq), "state": s.state, "failures": s.failures, "last_error": s.last_error}
    described["ttl"] = round((s.expires_at - s.stored_at).total_seconds() * 1000)
    if m := s.message:
        described |= {"body": encode(m.body), "sender": m.sender, "mailbox": m.mailbox, "reply_to": m.reply_to}
        described["inbox_key"] = m.inbox_key
    return described


def main():
    driver = Driver()
    for line in sys.stdin:
        request = json.loads(line)
        request["body"] = base64.b64decode(request.get("body") or "")
        try:
            answer = {"result": getattr(driver, request["op"])(request)}
        except sealmq.SealMQError as e:
            answer = {"error": {name: getattr(e, name) for name in ("code", "outcome", "retryable", "hint", "detail")}}
        except Exception as e:
            answer = {"error": {"code": "driver", "detail": repr(e)}}
        print(json.dumps(answer), flush=True)
    driver.disconnect(None)


if __name__ == "__main__":
    main()
