from celery import Celery, chord

app = Celery("shop")
app.config_from_object("celeryconfig")

PRICES = {"tea": 450, "cake": 500}


@app.task(name="item.price", autoretry_for=(ConnectionError,), max_retries=4)
def price(item: str) -> int:
    return PRICES[item]


@app.task(name="order.total")
def total(prices: list[int]) -> int:
    return sum(prices)


@app.task(name="receipt.send")
def send_receipt(order: int, cents: int) -> str:
    return f"Order {order}: {cents} cents"


def main() -> None:
    cents = chord(price.s(item) for item in ("tea", "cake"))(total.s()).get(timeout=90)
    print(send_receipt.apply_async((17, cents), countdown=1).get(timeout=90))
