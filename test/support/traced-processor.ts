/** A processor with a tracer in its own thread or process. */
import { context, trace } from '@opentelemetry/api';
import type { TaskContext } from '../../src/worker/worker.js';
import { registerTracer } from './tracer.js';

const spans = registerTracer();

export function traced(_: unknown, { traceparent }: TaskContext): unknown {
  const active = trace.getSpan(context.active())?.spanContext().spanId;
  return { traceparent, active, started: spans.splice(0).map(({ name }) => name) };
}
