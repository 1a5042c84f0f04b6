"""A Celery application. TestCelery runs its worker as one identity, and this file as a producer with another."""

import os
from typing import Any
from urllib.parse import quote, urlsplit

from celery import Celery

sidecar = urlsplit(os.environ["SIDECAR_URL"])
# If the broker URL has no host, kombu uses Amazon's endpoint. Its only other way to Amazon is the option sts_role_arn.
if sidecar.hostname != "127.0.0.1":
    raise SystemExit("SIDECAR_URL must have the host 127.0.0.1")
user = f"{os.environ['SIDECAR_NAME']}:{quote(os.environ['SIDECAR_TOKEN'], safe='')}"

app = Celery("tasks", broker=f"sqs://{user}@{sidecar.netloc}")
app.conf.broker_transport_options = {"region": "sealmq"}
app.conf.task_acks_late = True


def report(result: object) -> None:
    """Sends a result as a task to the queue "results", which belongs to the Go client."""
    app.send_task("result", args=[result], queue="results")


@app.task(name="add")
def add(x: int, y: int) -> int:
    return x + y


@app.task(name="echo")
def echo(value: object) -> None:
    report(value)


@app.task(name="flaky", bind=True)
def flaky(task: Any) -> None:
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    report(f"succeeded after {task.request.retries} retries")


if __name__ == "__main__":
    echo.delay('Grüße, 世界 🦭 <&> "quoted"\\\r\n\t')
    (add.s(2, 3) | add.s(37) | echo.s()).delay()
    flaky.delay()
    for step in range(5):
        echo.apply_async([f"step {step}"], queue="ordered.fifo", MessageGroupId="steps")
