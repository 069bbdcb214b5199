"""Makes the schedules of a project follow its TIME_ZONE."""

from collections.abc import Mapping
from typing import Any, Unpack

from django.conf import settings

from .._answers import Job
from .._client import Client
from .._model import JobChange, JobOptions, Json
from .._submittable import Submittable

_IN_A_ZONE = ("cron", "calendars", "only_workdays")


def with_zone(job: Mapping[str, Any]) -> Any:
    """A job whose times need no zone gets none, so that it stays as it is when TIME_ZONE changes."""
    if job.get("zone") is None and settings.TIME_ZONE and any(map(job.get, _IN_A_ZONE)):
        return {**job, "zone": settings.TIME_ZONE}
    return job


class ProjectClient(Client):
    """The value of `TaskdBackend.client`."""

    def __init__(self, client: Client) -> None:
        vars(self).update(vars(client))  # They share their connections.

    def put_job(self, app: str, name: str, processor: str | Submittable[Any], **options: Unpack[JobOptions]) -> Job:
        # A task of `taskd.Worker` may have a zone of its own, which an option would replace.
        return super().put_job(app, name, processor, **(with_zone(options) if isinstance(processor, str) else options))

    def update_job(self, app: str, name: str, **options: Unpack[JobChange]) -> Job:
        """A job keeps the zone that it has, unless that is reset."""
        if options.get("zone") is None and options.keys() & {"zone", *_IN_A_ZONE}:
            job = self.get_job(app, name).raw
            stored = {each: job.get(each) or None for each in ("zone", "cron", "calendars")}
            changed: Json = {**stored, "only_workdays": job.get("onlyWorkdays"), **options}
            if changed["zone"] is None and (zone := with_zone(changed)["zone"]):
                options["zone"] = zone
        return super().update_job(app, name, **options)
