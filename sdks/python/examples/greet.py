"""The example of the README."""

import muster

app = muster.App()


@app.job("greet", max_attempts=5)
def greet(name: str) -> str:
    return f"Hello, {name}!"


if __name__ == "__main__":
    print(greet.enqueue(name="Ada").result(timeout="30s"))
