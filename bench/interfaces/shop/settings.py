"""Django's defaults, and what each queue's first page adds."""

import os
from urllib.parse import urlsplit

SYSTEM = os.environ["BENCH_SYSTEM"]
SECRET_KEY = "unused"
INSTALLED_APPS = ["shop"]

_url = urlsplit(os.environ["BENCH_DATABASE"])
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": _url.hostname,
        "PORT": _url.port,
        "USER": _url.username,
        "PASSWORD": _url.password,
        "NAME": _url.path.removeprefix("/"),
    }
}

if SYSTEM == "django":
    INSTALLED_APPS += ["sealmq.django"]
    TASKS = {
        "default": {
            "BACKEND": "sealmq.django.tasks.Backend",
            "QUEUES": ["default", "unattended"],
            "OPTIONS": {"PREFIX": os.environ["BENCH_QUEUE"] + "."},
        }
    }
elif SYSTEM == "procrastinate":
    INSTALLED_APPS += ["procrastinate.contrib.django"]
