from decimal import Decimal

from django.tasks import task

from .models import Order


@task(attempts_max=3, timeout=60)
def bill(order_id: int, price: Decimal) -> Decimal:
    order = Order.objects.get(pk=order_id)
    order.total = price * order.quantity
    order.save()
    return order.total
