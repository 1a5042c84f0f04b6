from django.db import models


class Invoice(models.Model):
    order_id = models.IntegerField()


class Note(models.Model):
    """What a job reports to its test."""

    text = models.TextField()
