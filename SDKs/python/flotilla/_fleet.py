"""A client's requests about schedules, queues, jobs and services. They return the HTTP API's documents."""

from collections.abc import AsyncIterator, Mapping
from datetime import datetime
from typing import Any, Literal

from ._encoding import Duration, duration, moment, present, seconds
from ._session import Document, Session, members, path
from ._workflows import StartOptions, Workflow, identify, input_of
from .errors import Conflict, InvalidInput, NotFound


def _whole_seconds(length: Duration | None) -> int | None:
    if length is not None and seconds(length) % 1:
        raise InvalidInput(f"a schedule's durations are whole seconds, not {length}")
    return None if length is None else int(seconds(length))


def _job_members(fields: Mapping[str, object]) -> Document:
    given = members(fields)
    for name in ("delay", "every", "timeout", "catchUp"):
        if isinstance(given.get(name), int | float):
            given[name] = duration(given[name])
    return given


class FleetRequests(Session):
    """The part of `Client` that is not about runs."""

    async def set_schedule(
        self,
        name: str,
        workflow: Workflow[Any, Any] | str,
        input: object = None,
        *,
        cron: str | None = None,
        every: Duration | None = None,
        time_zone: str | None = None,
        overlap: Literal["skip", "queue", "cancel", "allow"] | None = None,
        jitter: Duration | None = None,
        catch_up: Duration | None = None,
        version: int | None = None,
        attributes: Mapping[str, str] | None = None,
        options: StartOptions | None = None,
    ) -> Document:
        """Creates or replaces a schedule. Without `version`, each firing starts the newest version."""
        codec, input = input_of(workflow, version, input)
        body = present(
            workflow=identify(workflow, None)[0],
            version=version,
            input=codec.plain(input, is_internal=True),
            cron=cron,
            everySeconds=_whole_seconds(every),
            timeZone=time_zone,
            overlap=overlap,
            jitterSeconds=_whole_seconds(jitter),
            catchUpSeconds=_whole_seconds(catch_up),
            attributes=attributes,
            options=options._json() if options else None,
        )
        try:
            return await self._document("PUT", path("schedules", name), body)
        except NotFound:
            pass
        try:
            return await self._document("POST", path("schedules"), body | {"name": name})
        except Conflict:
            # Another process of the application has just created it.
            return await self._document("PUT", path("schedules", name), body)

    async def get_schedule(self, name: str) -> Document:
        """Returns a schedule with its next and recent firings."""
        return await self._document("GET", path("schedules", name))

    def list_schedules(self) -> AsyncIterator[Document]:
        """Yields all schedules."""
        return self._pages(path("schedules"), "schedules", {})

    async def control_schedule(self, name: str, action: Literal["pause", "resume", "trigger"]) -> Document:
        """Pauses or resumes a schedule, or fires it now."""
        return await self._document("POST", path("schedules", name, action))

    async def backfill_schedule(self, name: str, start: datetime, end: datetime) -> Document:
        """Starts the firings of a past period."""
        body = {"from": moment(start), "to": moment(end)}
        return await self._document("POST", path("schedules", name, "backfill"), body)

    async def delete_schedule(self, name: str) -> None:
        """Deletes a schedule. Its runs continue."""
        await self.request("DELETE", path("schedules", name))

    async def set_queue(
        self, name: str, *, concurrency: int | None = None, per_key: int | None = None, rate: str | None = None
    ) -> Document:
        """Creates a workflow queue, or replaces its limits. A rate looks like "100/1m"."""
        body = present(concurrency=concurrency, perKey=per_key, rate=rate)
        return await self._document("PUT", path("workflow-queues", name), body)

    async def get_queue(self, name: str) -> Document:
        """Returns a workflow queue's limits and counts."""
        return await self._document("GET", path("workflow-queues", name))

    def list_queues(self) -> AsyncIterator[Document]:
        """Yields all workflow queues."""
        return self._pages(path("workflow-queues"), "queues", {})

    async def delete_queue(self, name: str, *, force: bool = False) -> None:
        """Deletes a workflow queue. Unless `force` is set, it must be empty."""
        await self.request("DELETE", path("workflow-queues", name), query={"force": force or None})

    async def requeue(self, id: str, *, priority: int | None = None, delay: Duration | None = None) -> Document:
        """Changes the priority or the delay of a queued run. The delay counts from now, and 0 ends it."""
        body = present(priority=priority, delay=duration(delay))
        return await self._document("POST", path("workflows", id, "requeue"), body)

    async def create_job(
        self, /, url: str, body: object = None, *, id: str | None = None, **fields: object
    ) -> Document:
        """Creates a job: an HTTP request that the fleet delivers. `fields` are those of the HTTP API."""
        job = _job_members(fields) | present(url=url, body=body, id=id or None)
        created: Document = await self.request("POST", path("jobs"), job)
        return created

    async def get_job(self, id: str) -> Document:
        """Returns a job with its attempts."""
        return await self._document("GET", path("jobs", id))

    def list_jobs(self, /, **filter: object) -> AsyncIterator[Document]:
        """Yields the jobs that match a filter of the HTTP API, such as `status="dead"`."""
        return self._pages(path("jobs"), "jobs", members(filter))

    async def change_job(self, /, id: str, **fields: object) -> Document:
        """Changes fields of a job."""
        return await self._document("PATCH", path("jobs", id), _job_members(fields))

    async def control_job(
        self, id: str, action: Literal["cancel", "pause", "resume", "retry", "trigger", "redeliver"]
    ) -> Document:
        """Applies an action to a job."""
        return await self._document("POST", path("jobs", id, action))

    async def delete_job(self, id: str) -> None:
        """Ends and deletes a job."""
        await self.request("DELETE", path("jobs", id))

    async def apply_blueprint(self, blueprint: Mapping[str, Any]) -> Document:
        """Sets which services run, as in `{"services": {"web": {"version": 1, "instances": 3}}}`."""
        return await self._document("PUT", path("services"), blueprint)

    async def services(self) -> Document:
        """Returns the blueprints, and each service with its instances."""
        return await self._document("GET", path("services"))

    async def endpoints(self, service: str) -> list[Document]:
        """Returns the addresses of a service's ready instances."""
        return list((await self._document("GET", path("services", service, "endpoints")))["endpoints"])
