import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import { isTraceparent } from '../base/traceparent.js';
import { activeTraceparent } from '../runtime/node/tracing.js';

/** Returns the option `traceparent`, whose default is the active span. Throws INVALID. */
export function checkedTraceparent(traceparent: string = activeTraceparent()): string {
  if (traceparent !== '' && !isTraceparent(traceparent)) {
    throw invalid(`traceparent is ${shown(traceparent)}: give a W3C traceparent (00-TRACEID-SPANID-FLAGS), or omit it`);
  }
  return traceparent;
}
