from decimal import Decimal

from django.http import Http404, HttpRequest, JsonResponse
from django.tasks.exceptions import TaskResultDoesNotExist
from django.urls import path
from django.views.decorators.http import require_POST

from .models import Order
from .tasks import bill


@require_POST
def buy(request: HttpRequest, quantity: int) -> JsonResponse:
    order = Order.objects.create(quantity=quantity)
    result = bill.enqueue(order.pk, price=Decimal("4.50"))
    return JsonResponse({"order": order.pk, "bill": result.id})


async def show_bill(request: HttpRequest, result_id: str) -> JsonResponse:
    try:
        result = await bill.aget_result(result_id)
    except TaskResultDoesNotExist as error:
        raise Http404 from error
    total = result.return_value if result.status == "SUCCESSFUL" else None
    return JsonResponse({"status": result.status, "total": total})


urlpatterns = [path("buy/<int:quantity>", buy), path("bills/<result_id>", show_bill)]
