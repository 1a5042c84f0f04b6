from django.db import models
from django.db.models.functions import Now


class Effect(models.Model):
    """The row that a task writes. No constraint hides a repetition."""

    number = models.IntegerField()
    size = models.IntegerField()
    written = models.DateTimeField(db_default=Now())
