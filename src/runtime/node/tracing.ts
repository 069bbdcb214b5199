/**
 * Traces runs with OpenTelemetry, if the program has registered a tracer. Each attempt gets a span, whose parent is the
 * span that submitted the run.
 */

import { createRequire } from 'node:module';
import type * as OpenTelemetry from '@opentelemetry/api';
import { thrownMessage } from '../../base/thrown.js';
import { traceparentFormat } from '../../base/traceparent.js';

/**
 * @opentelemetry/api adds this key to `globalThis` when the program registers a component such as a tracer provider. We
 * don't load the package until the key exists.
 */
const registered = Symbol.for('opentelemetry.js.api.1');
/** The @opentelemetry/api module. Undefined until the first attempt to load it, and null if that attempt failed. */
let loaded: typeof OpenTelemetry | null | undefined;

function openTelemetry(): typeof OpenTelemetry | undefined {
  if (!(registered in globalThis)) return undefined;
  try {
    if (loaded === undefined) loaded = createRequire(import.meta.url)('@opentelemetry/api') as typeof OpenTelemetry;
  } catch (error) {
    loaded = null;
    process.emitWarning(
      `taskd traces no runs, because it can't load @opentelemetry/api; if the program is bundled, mark taskd as external (${String(error)})`,
    );
  }
  return loaded ?? undefined;
}

/** True if the program has registered a tracer. */
export const isTracing = (): boolean => openTelemetry() !== undefined;

/** The active span as a W3C traceparent, or an empty string. */
export function activeTraceparent(): string {
  const api = openTelemetry();
  const span = api?.trace.getSpanContext(api.context.active());
  if (span === undefined || !api!.isSpanContextValid(span)) return '';
  return `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, '0')}`;
}

/** Returns a context whose active span is `traceparent`, or the root context if `traceparent` is empty. */
function contextOf({ trace, ROOT_CONTEXT }: typeof OpenTelemetry, traceparent: string): OpenTelemetry.Context {
  const [, traceId, spanId, flags] = traceparentFormat.exec(traceparent) ?? [];
  if (traceId === undefined) return ROOT_CONTEXT;
  const traceFlags = Number.parseInt(flags!, 16);
  return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId: spanId!, traceFlags, isRemote: true });
}

/** Runs `call` in the context of a span that another thread or process started. */
export function inRemoteSpan(traceparent: string, call: () => unknown): unknown {
  const api = openTelemetry();
  return api === undefined ? call() : api.context.with(contextOf(api, traceparent), call);
}

/**
 * Runs `call` in a new span, which ends when `call` returns or its promise settles. `traceparent` identifies the parent
 * span; an empty string starts a new trace. If no tracer is registered, `call` runs without a span. `call` gets a
 * function that ends the span earlier, for a promise that will never settle.
 */
export function inSpan(
  name: string,
  traceparent: string,
  attributes: () => OpenTelemetry.Attributes,
  call: (endSpan: () => void) => unknown,
): unknown {
  const api = openTelemetry();
  if (api === undefined) return call(() => {});
  const { trace, context, SpanKind, SpanStatusCode } = api;
  const parent = contextOf(api, traceparent);
  const options = { kind: SpanKind.CONSUMER, attributes: attributes() };
  const span = trace.getTracer('taskd').startSpan(name, options, parent);
  let isOpen = true;
  const end = (): void => {
    if (isOpen) span.end();
    isOpen = false;
  };
  const ended = (value: unknown): unknown => {
    end();
    return value;
  };
  const failed = (error: unknown): never => {
    if (!isOpen) throw error;
    const message = thrownMessage(error);
    span.recordException(error instanceof Error ? error : message);
    span.setStatus({ code: SpanStatusCode.ERROR, message });
    end();
    throw error;
  };
  return context.with(trace.setSpan(parent, span), () => {
    try {
      const result = call(end);
      if (!(result instanceof Promise)) return ended(result);
      // Return the derived promise. A second listener on `result` would hide the caller from base/handler-calls.ts.
      return result.then(ended, failed);
    } catch (error) {
      return failed(error);
    }
  });
}
