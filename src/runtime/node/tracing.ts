/**
 * Makes OpenTelemetry spans with the tracer that the program has registered.
 *
 * This file never loads @opentelemetry/api. A second copy would ignore what an older one has registered, and a bundle has
 * no package to load. All 1.x versions share two symbols, so that their copies can work together, and these suffice.
 */

import type * as OpenTelemetry from '@opentelemetry/api';
import { thrownMessage } from '../../base/thrown.js';
import { traceparentFormat } from '../../base/traceparent.js';

const registryKey = Symbol.for('opentelemetry.js.api.1');
const spanKey = Symbol.for('OpenTelemetry Context Key SPAN');
const spanKinds = { internal: 0, producer: 3, consumer: 4 } as const;
const errorStatus = 2;

interface Registry {
  readonly trace?: OpenTelemetry.TracerProvider;
  readonly context?: OpenTelemetry.ContextManager;
}

export type Attributes = Record<string, string | number>;

interface SpanOptions {
  readonly kind?: keyof typeof spanKinds;
  readonly attributes: Attributes;
  /** Wall-clock time. Default: now. */
  readonly startMs?: number;
  /** The traceparent of a related span. */
  readonly link?: string;
}

const registry = (): Registry | undefined => (globalThis as { [registryKey]?: Registry })[registryKey];

/** True if the program has registered any part of OpenTelemetry. */
export const isTracing = (): boolean => registryKey in globalThis;

/** The active span as a W3C traceparent, or an empty string. */
export const activeTraceparent = (): string => (isTracing() && Span.active()?.traceparent) || '';

/** A place in a trace. Without a tracer, it only passes its traceparent on. */
export class Span {
  readonly #context: OpenTelemetry.Context;
  /** Set while a span that `child` has started is open. */
  #open: OpenTelemetry.Span | undefined;

  private constructor(context: OpenTelemetry.Context, open?: OpenTelemetry.Span) {
    this.#context = context;
    this.#open = open;
  }

  static active(): Span | undefined {
    const context = registry()?.context?.active();
    return context?.getValue(spanKey) ? new Span(context) : undefined;
  }

  /** A span of another thread or process. If `traceparent` is empty, each child starts a new trace. */
  static remote(traceparent: string): Span {
    const ids = idsOf(traceparent);
    return new Span(contextOf(new Map(ids && [[spanKey, unrecorded(ids)]])));
  }

  /** Empty if there is no span. */
  get traceparent(): string {
    const ids = (this.#context.getValue(spanKey) as OpenTelemetry.Span | undefined)?.spanContext();
    if (ids === undefined) return '';
    const text =
      `00-${ids.traceId}-${ids.spanId}-${(ids.traceFlags & 0xff).toString(16).padStart(2, '0')}`.toLowerCase();
    return idsOf(text) === undefined ? '' : text;
  }

  child(name: string, { kind = 'internal', attributes, startMs, link = '' }: SpanOptions): Span {
    const tracer = registry()?.trace?.getTracer('taskd');
    if (tracer === undefined) return new Span(this.#context);
    const options: OpenTelemetry.SpanOptions = { kind: spanKinds[kind], attributes };
    const linked = idsOf(link);
    if (linked !== undefined) options.links = [{ context: linked }];
    // SDKs read a number from before the start of the process as a monotonic time.
    if (startMs !== undefined) options.startTime = new Date(startMs);
    const span = tracer.startSpan(name, options, this.#context);
    return new Span(this.#context.setValue(spanKey, span), span);
  }

  /** Makes this span active during `call`, and ends it when `call` returns or its promise settles. */
  around(call: () => unknown): unknown {
    const ended = (value: unknown): unknown => {
      this.end();
      return value;
    };
    const failed = (error: unknown): never => {
      this.fail(error);
      throw error;
    };
    const contexts = registry()?.context;
    try {
      const result = contexts === undefined ? call() : contexts.with(this.#context, call);
      // Return the derived promise. A second listener on `result` would hide the caller from who-awaits.ts.
      return result instanceof Promise ? result.then(ended, failed) : ended(result);
    } catch (error) {
      return failed(error);
    }
  }

  /** Only the first `end` or `fail` counts. */
  end(endMs?: number): void {
    this.#open?.end(endMs === undefined ? undefined : new Date(endMs));
    this.#open = undefined;
  }

  fail(error: unknown): void {
    if (this.#open === undefined) return;
    const message = thrownMessage(error);
    this.#open.recordException(error instanceof Error ? error : message);
    this.#open.setStatus({ code: errorStatus, message });
    this.#open.setAttribute('error.type', error instanceof Error ? error.name : '_OTHER');
    this.end();
  }
}

/** Undefined if `traceparent` is invalid, which includes an id of only zeros. */
function idsOf(traceparent: string): OpenTelemetry.SpanContext | undefined {
  const [, traceId, spanId, flags] = traceparentFormat.exec(traceparent) ?? [];
  if (traceId === undefined || /-0{16,}-/.test(traceparent)) return undefined;
  return { traceId, spanId: spanId!, traceFlags: Number.parseInt(flags!, 16), isRemote: true };
}

function contextOf(values: ReadonlyMap<symbol, unknown>): OpenTelemetry.Context {
  const setValue = (key: symbol, value?: unknown): OpenTelemetry.Context => contextOf(new Map(values).set(key, value));
  return { getValue: (key) => values.get(key), setValue, deleteValue: (key) => setValue(key) };
}

/** A processor can get this as its active span, so it has the methods of later versions of the API too. */
function unrecorded(ids: OpenTelemetry.SpanContext): OpenTelemetry.Span {
  const ignore = (): OpenTelemetry.Span => span;
  const span = {
    spanContext: () => ids,
    isRecording: () => false,
    setAttribute: ignore,
    setAttributes: ignore,
    addEvent: ignore,
    addLink: ignore,
    addLinks: ignore,
    setStatus: ignore,
    updateName: ignore,
    recordException: ignore,
    end: ignore,
  };
  return span;
}
