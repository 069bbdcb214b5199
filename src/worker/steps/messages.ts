/** Turns the signal that has closed a wait into the message that `waitFor` gives. */
import { invalid } from '../../base/errors.js';
import { decodePayload, type PayloadFormat, plainDecoder, resultValue } from '../../model/payload.js';
import { signalSchema } from '../../model/task-signals.js';
import type { Ask, Shared } from './ask.js';
import type { Step } from './journal-link.js';
import { withReparsed } from './reparse.js';
import type { SignalMessage } from './step-context.js';

/** Fails if the code must not get the signal. The result is a promise only if the signal's schema is asynchronous. */
export function messageOf({ attempt }: Shared, ask: Ask, signal: Step): SignalMessage | Promise<SignalMessage> {
  const signals = ask.signals!;
  const awaited = [signals].flat();
  const name = signal.signalName || (ask.storedSignals ?? awaited)[0]!;
  if (!awaited.includes(name)) {
    const problem = `this run has stored signal "${name}" for the wait "${ask.name}", but the code now waits there for ${awaited.join(', ')}`;
    throw invalid(`${problem}: keep the name in the list, or put the change behind patched`);
  }
  const message = (value: unknown): SignalMessage => {
    const reply = (answer?: unknown) => attempt.flow.ask('reply', ask.name, answer, ask.slot!.firstId) as Promise<void>;
    const sentMs = signal.sentMs ?? 0;
    if (typeof signals !== 'string') return { name, value, sentMs, reply };
    // So that returning or spreading the message adds only its value, and overwrites no `name` of the user's.
    const hidden = (value: unknown): PropertyDescriptor => ({ value, writable: true, configurable: true });
    const others = { name: hidden(name), sentMs: hidden(sentMs), reply: hidden(reply) };
    return Object.defineProperties({ value }, others) as SignalMessage;
  };
  const what = `the contents of signal "${name}"`;
  const value = decoded(signal, what, attempt.format);
  const schema = attempt.task && signalSchema(attempt.task, name);
  if (schema === undefined) return message(value);
  const remedy =
    'send it with client.signal, which checks it. To get past this one, catch the error and wait again. If an earlier execution has got it, the schema had changed its value: remove the rule that now fails';
  const refusal = (problem: string): Error => invalid(`${problem}: ${remedy}`);
  const accept = (): void => attempt.flow.acceptance.add({ waits: [ask.slot!.firstId] });
  const plain = () => (signal.value ? plainDecoder(signal.value, what, attempt.format) : undefined);
  const stored = { what, plain, wasAccepted: signal.isAccepted === true, accept, refusal };
  if (value !== undefined) return withReparsed(attempt, schema, value, message, stored);
  // A sender that leaves the value out, such as `taskctl`, also means null.
  const parse = async () => withReparsed(attempt, schema, undefined, message, { ...stored, wasAccepted: false });
  return parse().catch(() => withReparsed(attempt, schema, null, message, stored));
}

function decoded({ value, isBytes, isEncoded }: Step, what: string, format: PayloadFormat): unknown {
  const bytes = value ?? new Uint8Array(0);
  if (isBytes) return Buffer.from(bytes);
  return isEncoded ? decodePayload(bytes, what, format) : resultValue(bytes, format, what);
}
