"""Sends orders to a mailbox, and writes an invoice for each of them, through a SealMQ sidecar."""

import argparse
import json
import signal
import sys
import threading
from pathlib import Path

from sidecar import Message, Sidecar, SidecarError

MAILBOX = "invoices"


def send(sidecar: Sidecar, order: int, cents: int) -> None:
    # The key comes from the order, so a program that restarts after a crash uses the same key again.
    body = json.dumps({"order": order, "cents": cents}).encode()
    is_new = sidecar.send(MAILBOX, body, key=f"order-{order}", content_type="application/json")
    print(f"order {order} is", "stored" if is_new else "already stored")


def write_invoice(directory: Path, message: Message) -> None:
    """A message can be delivered more than once, so writing its invoice again must do no harm."""
    order = json.loads(message.body or b"")
    number, cents = int(order["order"]), int(order["cents"])
    if cents <= 0:
        raise ValueError("the amount must be positive")
    (directory / f"{number}.txt").write_text(f"Order {number} from {message.sender}: {cents // 100}.{cents % 100:02}\n")


def handle(sidecar: Sidecar, directory: Path, message: Message) -> None:
    try:
        write_invoice(directory, message)
    except (ValueError, KeyError, TypeError, OverflowError) as error:  # Another attempt would fail in the same way.
        sidecar.dead_letter(message, repr(error))
    except OSError as error:
        sidecar.retry_later(message, repr(error))
    else:
        sidecar.ack(message)


def work(sidecar: Sidecar, directory: Path) -> None:
    """Handles messages until SIGTERM. It then finishes its long poll and the messages that it has."""
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    sidecar.ensure_mailbox(MAILBOX, {"failures": "10"})
    print("ready", flush=True)
    while not stopping.is_set():
        try:
            for message in sidecar.receive(MAILBOX):
                handle(sidecar, directory, message)
        except SidecarError as error:
            # A message that was not settled is delivered again, so the worker can continue after these errors.
            if not error.retryable and error.code not in ("lease_lost", "key_changed", "no_key", "bad_seal"):
                raise
            print(error, file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", default="http://127.0.0.1:7480")
    parser.add_argument("--token-file", type=Path, default="sealmq-dev/sidecar.token")
    commands = parser.add_subparsers(dest="command", required=True)
    send_command = commands.add_parser("send", help="send an order")
    send_command.add_argument("order", type=int)
    send_command.add_argument("cents", type=int)
    commands.add_parser("work", help="write invoices until stopped").add_argument("directory", type=Path)
    args = parser.parse_args()

    sidecar = Sidecar(args.url, args.token_file)
    try:
        if args.command == "send":
            send(sidecar, args.order, args.cents)
        else:
            work(sidecar, args.directory)
    except (SidecarError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
