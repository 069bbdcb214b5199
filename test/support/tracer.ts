import { AsyncLocalStorage } from 'node:async_hooks';
import {
  type Context,
  context,
  ROOT_CONTEXT,
  type Span,
  type SpanOptions,
  TraceFlags,
  trace,
} from '@opentelemetry/api';

export interface SeenSpan {
  readonly name: string;
  readonly parent: string | undefined;
  readonly options: SpanOptions;
  failure?: string;
  isOver: boolean;
}

/** What a program registers, reduced to what taskd uses. */
export function registerTracer(): SeenSpan[] {
  const contexts = new AsyncLocalStorage<Context>();
  context.setGlobalContextManager({
    active: () => contexts.getStore() ?? ROOT_CONTEXT,
    with: (given, fn, self, ...args) => contexts.run(given, () => fn.call(self as never, ...args)),
    bind: (_, target) => target,
    enable: () => context as never,
    disable: () => context as never,
  });
  const spans: SeenSpan[] = [];
  trace.setGlobalTracerProvider({
    getTracer: () => ({
      startSpan(name: string, options: SpanOptions = {}, given: Context = ROOT_CONTEXT) {
        const seen: SeenSpan = { name, parent: trace.getSpanContext(given)?.spanId, isOver: false, options };
        spans.push(seen);
        const id = {
          traceId: 'a'.repeat(32),
          spanId: String(spans.length).padStart(16, '0'),
          traceFlags: TraceFlags.SAMPLED,
        };
        const span = {
          spanContext: () => id,
          setAttribute: (key: string, value: string) => (options.attributes![key] = value),
          recordException: () => undefined,
          setStatus: ({ message }: { message?: string }) => (seen.failure = message!),
          end: () => (seen.isOver = true),
        };
        return span as unknown as Span;
      },
      startActiveSpan: () => undefined as never,
    }),
  });
  return spans;
}
