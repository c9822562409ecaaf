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


@app.job("entity")
def entity() -> None:
    job = muster.current()
    while signal := job.receive("effect", timeout=0.1):
        job.step(signal.json(), lambda: record(signal.json()))


def prepare(node):
    """Returns the job of a node in a generated tree."""
    name = node["name"]
    options = {node["hook"]: hook.prepare(name)} if node["hook"] else {}
    if node["children"]:
        return tree.using(**options).prepare(name, node["children"])
    return leaf.using(**options).prepare(name)


@app.job("tree")
def tree(name: str, children: list) -> None:
    job, awaited = muster.current(), []
    job.step("before", lambda: record(f"{name}:before"))
    for child in children:
        handle = job.start(child["name"], prepare(child), detach=child["detach"])
        awaited += [handle] if child["is_awaited"] else []
    try:
        if awaited:
            job.gather(awaited)
    except muster.ChildFailed:
        job.step("compensate", lambda: record(f"{name}:compensated"))
    job.step("after", lambda: record(f"{name}:after"))
