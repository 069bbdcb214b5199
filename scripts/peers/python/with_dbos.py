"""DBOS's side of `bench python`. It has no worker: the process of the load executes the workflows."""

import os

from dbos import DBOS

DBOS(config={"name": "bench", "system_database_url": os.environ["BENCH_URL"], "log_level": "ERROR"})


@DBOS.step()
def one() -> int:
    return 1


@DBOS.workflow()
def child() -> int:
    return 1


@DBOS.workflow()
def three_steps() -> int:
    return one() + one() + one()


@DBOS.workflow()
def calls(count: int) -> int:
    return sum(child() for _ in range(count))


@DBOS.workflow()
def children(count: int) -> int:
    return sum(each.get_result() for each in [DBOS.start_workflow(child) for _ in range(count)])


@DBOS.workflow()
def sleeps(count: int) -> int:
    for _ in range(count):
        DBOS.sleep(0.001)
    return count


@DBOS.workflow()
def chat() -> None:
    while (key := DBOS.recv()) != "end":
        DBOS.set_event(key, 1)


def steps(count: int) -> int:
    return sum(each.get_result() for each in [DBOS.start_workflow(three_steps) for _ in range(count // 3)])


def asks(count: int) -> int:
    workflow_id, replies = DBOS.start_workflow(chat).workflow_id, 0
    for key in map(str, range(count)):
        DBOS.send(workflow_id, key)
        replies += DBOS.get_event(workflow_id, key)
    DBOS.send(workflow_id, "end")
    return replies


DBOS.launch()
