"""Makes OpenTelemetry spans if the program has set a tracer provider. Never imports OpenTelemetry first."""

import contextlib
import sys
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import Any

from ._model import Json
from ._times import time_of

_NOTHING = contextlib.nullcontext()


def active_traceparent() -> str:
    """Returns the active span as a W3C traceparent, or an empty string."""
    current = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    return _traceparent(current()) if current else ""


def flush() -> None:
    """Exports the buffered spans. A forked child has dropped the `atexit` handler that would do that."""
    if force_flush := getattr(_provider(), "force_flush", None):
        force_flush()


def spans_of(run: Json) -> Spans:
    provider = _provider()
    return Spans() if provider is None else _RecordedSpans(provider.get_tracer("taskd"), run)


class Spans:
    """The spans of one execution. This class makes none."""

    def active(self) -> AbstractContextManager[object]:
        """Surrounds the call of the processor, or the start of its thread or task."""
        return _NOTHING

    def step(self, name: str, number: int) -> AbstractContextManager[object]:
        return _NOTHING

    def call(self, name: str, child: Json) -> AbstractContextManager[object]:
        return _NOTHING

    def waited(self, stored: Json) -> None:
        """Makes the span of a stored step, if that is a sleep or a wait that has ended."""

    def fields(self, operation: str) -> Json:
        """Returns what a request must say so that children and later executions stay in the trace."""
        return {}

    def end(self, error: BaseException | None) -> None:
        pass


class _RecordedSpans(Spans):
    def __init__(self, tracer: Any, run: Json) -> None:
        self._api, self._tracer, self._run = sys.modules["opentelemetry.trace"], tracer, run
        attributes = _messaging("process", run["app"], run["processor"]) | {
            "messaging.message.id": run["id"],
            "taskd.run": run["id"],
            "taskd.attempt": run["attempt"],
            "taskd.job": run["job"] or "",
        }
        submitter = self._ids(run.get("traceparent"))
        parent = self._api.set_span_in_context(self._api.NonRecordingSpan(submitter))
        kind, links = self._api.SpanKind.CONSUMER, self._links(run)
        self._span = tracer.start_span(f"process {run['processor']}", parent, kind, attributes, links)
        # A wait outlives executions, so the first one that sees its end makes its span.
        for stored in run["steps"] if run.get("isResumed") else ():
            if not stored.get("isSeen"):
                self.waited(stored, parent if submitter.is_valid else self._api.set_span_in_context(self._span))

    def active(self) -> AbstractContextManager[object]:
        return self._using(self._span, ends=False)

    def step(self, name: str, number: int) -> AbstractContextManager[object]:
        attributes = self._attributes(name) | {"taskd.step.try": number}
        return self._using(self._tracer.start_span(f"step {name}", attributes=attributes), ends=True)

    def call(self, name: str, child: Json) -> AbstractContextManager[object]:
        app = child.get("app") or self._run["app"]
        attributes = self._attributes(name) | _messaging("send", app, child["processor"])
        span = self._tracer.start_span(f"call {name}", kind=self._api.SpanKind.PRODUCER, attributes=attributes)
        return self._using(span, ends=True)

    def waited(self, stored: Json, parent: object = None) -> None:
        if stored["kind"] not in ("sleep", "waitFor") or stored["state"] == "waiting":
            return
        name = f"{stored['kind']} {', '.join(stored.get('signals', ())) or stored.get('signal', stored['name'])}"
        attributes = self._attributes(stored["name"]) | {"taskd.step.state": stored["state"]}
        start = _nanoseconds(stored.get("started"))
        span = self._tracer.start_span(name, parent, attributes=attributes, links=self._links(stored), start_time=start)
        span.end(max(start, _nanoseconds(stored.get("ended"))))

    def fields(self, operation: str) -> Json:
        if operation in ("starts", "checks", "patches"):
            return {}
        traceparent = active_traceparent() if operation == "calls" else _traceparent(self._span)
        return {"traceparent": traceparent} if traceparent else {}

    def end(self, error: BaseException | None) -> None:
        if error is not None:
            self._fail(self._span, error)
        self._span.end()

    @contextlib.contextmanager
    def _using(self, span: Any, *, ends: bool) -> Iterator[None]:
        with self._api.use_span(span, ends, record_exception=False, set_status_on_exception=False):
            try:
                yield
            except Exception as error:
                self._fail(span, error)
                raise

    def _fail(self, span: Any, error: BaseException) -> None:
        span.set_attribute("error.type", type(error).__qualname__)
        with contextlib.suppress(Exception):  # The error's own `__str__` can fail.
            span.set_status(self._api.Status(self._api.StatusCode.ERROR, str(error)))
            span.record_exception(error)

    def _attributes(self, name: str) -> Json:
        return {"taskd.run": self._run["id"], "taskd.step.name": name}

    def _links(self, source: Json) -> list[object]:
        ids = self._ids(source.get("traceparent"))
        return [self._api.Link(ids)] if ids.is_valid else []

    def _ids(self, traceparent: str | None) -> Any:
        try:
            trace_id, span_id, flags = (int(each, 16) for each in (traceparent or "").split("-")[1:4])
        except ValueError:
            return self._api.INVALID_SPAN_CONTEXT
        return self._api.SpanContext(trace_id, span_id, True, self._api.TraceFlags(flags))


def _provider() -> Any:
    api: Any = sys.modules.get("opentelemetry.trace")
    if not hasattr(api, "get_tracer_provider"):
        return None
    provider = api.get_tracer_provider()
    return None if isinstance(provider, api.ProxyTracerProvider) else provider


def _traceparent(span: Any) -> str:
    ids = span.get_span_context()
    return f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}" if ids.is_valid else ""


def _messaging(operation: str, app: str, processor: str) -> Json:
    return {
        "messaging.system": "taskd",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": processor,
        "messaging.consumer.group.name": app,
    }


def _nanoseconds(text: str | None) -> int:
    instant = time_of(text)
    return time.time_ns() if instant is None else round(instant.timestamp() * 1_000) * 1_000_000
