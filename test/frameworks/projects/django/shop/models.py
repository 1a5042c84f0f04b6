from django.db import models


class Order(models.Model):
    shipped = models.BooleanField(default=False)


class Invoice(models.Model):
    order_id = models.IntegerField()
