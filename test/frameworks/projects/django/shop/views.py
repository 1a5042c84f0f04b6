import json

from django.db import connection, transaction
from django.http import JsonResponse

from shop.models import Order


@transaction.atomic
def place_order(request):
    order = Order.objects.create()
    with connection.cursor() as cursor:
        body = json.dumps({"order": order.id}).encode()
        cursor.execute("INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.orders', %s)", [body])
    return JsonResponse({"order": order.id})
