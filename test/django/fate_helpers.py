"""What the tests with the tasks of shop/fates.py share."""

BOX = "shop.default"
IMPORTS = """
from datetime import UTC, datetime, timedelta, timezone as zone
import pytest
from django.db import transaction
from django.tasks import default_task_backend as backend
from django.tasks.exceptions import *
from django.utils import timezone
from sealmq.django import errors
from sealmq.django.tasks import cancel
from shop.fates import *
"""


def enqueue(project, *calls):
    return project.execute(IMPORTS + "".join(f"print({call}.id)\n" for call in calls)).split()


def read_status(project, arguments=""):
    done = project.attempt(f"python manage.py sealmq_status {arguments}")
    return done.returncode, done.stdout
