"""Jobs that append their effects to the file `effects`."""

import muster

app = muster.App()


def record(effect):
    with open("effects", "a") as file:
        print(effect, file=file)


@app.job("leaf")
def leaf(name: str) -> None:
    record(name)


@app.job("hook")
def hook(name: str) -> None:
    record(f"{name}:hook")


@app.job("tree")
def tree(name: str, children: list) -> None:
    job, awaited = muster.current(), []
    job.step("before", lambda: record(f"{name}:before"))
    for child in children:
        new = tree.prepare(child["name"], child["children"]) if child["children"] else leaf.prepare(child["name"])
        handle = job.start(child["name"], new, detach=child["detach"])
        awaited += [handle] if child["is_awaited"] else []
    try:
        if awaited:
            job.gather(awaited)
    except muster.ChildFailed:
        job.step("compensate", lambda: record(f"{name}:compensated"))
    job.step("after", lambda: record(f"{name}:after"))
