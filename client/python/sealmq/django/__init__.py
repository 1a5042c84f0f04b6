"""The Django application of SealMQ. Add "sealmq.django" to INSTALLED_APPS.

It has the tables of the outbox and the inbox, the records of tasks, the commands, and a backend for django.tasks
in `sealmq.django.tasks`. docs/start/django.md is the tutorial, and docs/reference/django.md lists the settings.
"""
