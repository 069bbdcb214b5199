"""The requests of `tasks` and `get_task`, for both clients."""

from urllib.parse import quote

from ._http import Request, path_of


def list_tasks(app: str, after: str) -> Request:
    query = f"?after={quote(after, safe='')}" if after else ""
    return Request("GET", path_of("apps", app, "tasks") + query, repeatable=True)


def get_task(app: str, name: str) -> Request:
    return Request("GET", path_of("apps", app, "tasks", name), repeatable=True)
