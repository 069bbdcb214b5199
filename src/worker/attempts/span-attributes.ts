/** The attributes of spans, by OpenTelemetry's semantic conventions for messaging. */
import type { Attributes } from '../../runtime/node/tracing.js';

export function messagingAttributes(operation: 'send' | 'process', app: string, processor: string): Attributes {
  return {
    'messaging.system': 'taskd',
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.destination.name': processor,
    'messaging.consumer.group.name': app,
  };
}
