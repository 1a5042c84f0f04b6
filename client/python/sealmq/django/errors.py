"""The classes that a task's `errors` name if something other than its own code has ended it."""


class Cancelled(Exception):
    """The task was cancelled."""


class TimeLimitExceeded(Exception):
    """An attempt has reached the worker's time limit."""


class WorkerLost(Exception):
    """The worker has died during an attempt, or could not record its end."""


class DeadLetter(Exception):
    """The cluster has made the task's message a dead letter, as after crashes or at the end of its TTL."""


class MessageLost(Exception):
    """The task's message is neither in its mailbox nor waiting in the outbox."""


class EnqueueUndone(Exception):
    """The database was restored to a time before the task's enqueue, so the task must not run."""
