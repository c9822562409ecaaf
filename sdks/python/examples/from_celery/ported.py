import muster

app = muster.App()

PRICES = {"tea": 450, "cake": 500}


@app.job("item.price", max_attempts=5)
def price(item: str) -> int:
    return PRICES[item]


@app.job("order.total", max_attempts=1)
def total() -> int:
    return sum(parent.result for parent in muster.current().parents.values())


@app.job("receipt.send", max_attempts=1)
def send_receipt(order: int, cents: int) -> str:
    return f"Order {order}: {cents} cents"


def main() -> None:
    flow = muster.Workflow("order")
    flow.add("total", total.prepare(), after=[flow.add(item, price.prepare(item)) for item in ("tea", "cake")])
    finished = app.run_workflow(flow).wait(timeout=90)
    cents = app.handle(finished.jobs["total"].job_id).result(timeout=90)
    print(send_receipt.using(delay=1).enqueue(17, cents).result(timeout=90))
