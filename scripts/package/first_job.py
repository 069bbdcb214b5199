"""Runs a job with the installed wheel. The argument is a server's URL."""

import sys
from importlib.resources import files

import taskd

assert files(taskd).joinpath("py.typed").is_file()
worker = taskd.Worker("hello", url=sys.argv[1])


@worker.processor
def greet(ctx: taskd.Context, name: str) -> str:
    return f"hello {name}"


with worker, taskd.Client(url=sys.argv[1]) as client:
    assert client.result(client.submit("hello", "greet", {"name": "you"}, attempts_max=1)) == "hello you"
print("ran the first job")
