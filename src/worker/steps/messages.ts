/** Turns the signal that has closed a wait into the message that `waitFor` gives. */
import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { waitMismatch } from '../../model/past-check.js';
import { decodePayload, forSchema, type PayloadFormat, plainDecoder, resultValue } from '../../model/payload.js';
import { signalSchema } from '../../model/task-signals.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { Ask, Shared } from './ask.js';
import type { LeftOff, Step } from './journal-link.js';
import { withReparsed } from './reparse.js';
import type { SignalMessage } from './step-context.js';

/** Called if this worker's code must not get the signal, and the run goes on without it or elsewhere. */
export type BadSignal = (leftOff: LeftOff) => void;

type Given = SignalMessage | undefined;

/** Gives undefined after it has called `leave`. The result is a promise only if the signal's schema is asynchronous. */
export function messageOf(shared: Shared, ask: Ask, signal: Step, leave: BadSignal): Given | Promise<Given> {
  const { core } = shared;
  const slot = ask.slot!;
  const awaited = [ask.signals!].flat();
  const name = slot.stored!.takenSignal!;
  if (!awaited.includes(name)) {
    if (core.mustFit(slot)) return void leave(waitMismatch(awaited, name));
    if (shared.attempt.flow.start.isCancelled) throw neverUnhandled(new AttemptStopped('cancelled'));
    const problem = `this run has taken the signal "${name}" where the code now waits for ${awaited.join(', ')}`;
    throw invalid(`${problem}: keep the name in the list`);
  }
  const refused = (error: unknown): undefined => {
    const isBad = error instanceof Mismatched || isTaskdError(error, ErrorCode.INVALID);
    if (!isBad || !core.isFresh(slot)) {
      const remedy = 'an earlier execution has gone on with it, so remove the rule that now fails';
      throw error instanceof Mismatched ? invalid(`${error.message}: ${remedy}`) : error;
    }
    const opening = taskd.Step.encode(slot.stored!.opening!).finish();
    return void leave({ refusedSignal: { wait: slot.firstId, opening, error: (error as Error).message } });
  };
  try {
    const message = parsed(shared, ask, signal, name);
    return message instanceof Promise ? message.catch(refused) : message;
  } catch (error) {
    return refused(error);
  }
}

/** The value fails the signal's schema. */
class Mismatched extends Error {}

function parsed({ attempt }: Shared, ask: Ask, signal: Step, name: string): SignalMessage | Promise<SignalMessage> {
  const message = (value: unknown): SignalMessage => {
    const note = (kind: 'reply' | 'reject') => (given?: unknown) =>
      attempt.flow.ask(kind, ask.name, given, ask.slot!.firstId) as Promise<void>;
    const [reply, reject, sentMs] = [note('reply'), note('reject'), signal.sentMs ?? 0];
    if (typeof ask.signals !== 'string') return { name, value, sentMs, reply, reject };
    // So that returning or spreading the message adds only its value, and overwrites no `name` of the user's.
    const hidden = (value: unknown): PropertyDescriptor => ({ value, writable: true, configurable: true });
    const others = { name: hidden(name), sentMs: hidden(sentMs), reply: hidden(reply), reject: hidden(reject) };
    return Object.defineProperties({ value }, others) as SignalMessage;
  };
  const what = `the contents of signal "${name}"`;
  const schema = attempt.task && signalSchema(attempt.task, name);
  const format = schema === undefined ? attempt.format : forSchema(attempt.format);
  const value = decoded(signal, what, format);
  if (schema === undefined) return message(value);
  const refusal = (problem: string): Error => new Mismatched(problem);
  const accept = (): void => attempt.flow.acceptance.add({ waits: [ask.slot!.firstId] });
  const plain = () => (signal.value ? plainDecoder(signal.value, what, format) : undefined);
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
