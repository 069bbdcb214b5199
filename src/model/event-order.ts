/**
 * The one order of a run's events: a signal has its place by its arrival, and a timer by its due time. The scheduler
 * closes waits in this order, and executions hand out the outcomes in the order of the closings.
 */
import { taskd } from '../net/wire/generated/messages.js';

const { STEP_KIND_SLEEP, STEP_KIND_WAIT } = taskd.StepKind;

interface OrderedWait {
  readonly kind: taskd.StepKind;
  /** A wait for signals takes those with one of `names`, or else with `name`. */
  readonly name: string;
  readonly names?: readonly string[] | undefined;
  readonly about?: string | undefined;
  /** -1: never. */
  readonly dueMs: number;
  /** 0 for a wait until a time. */
  readonly sinceMs: number;
}

interface OrderedSignal {
  readonly name: string;
  readonly about?: string | undefined;
  readonly appendMs: number;
}

/** Equal for a signal and a wait that can take it. No `about` has a line break. */
export const addressOf = (name: string, about: string | null | undefined): string => `${about ?? ''}\n${name}`;

export function takesSignal(
  { kind, name, names, about }: OrderedWait,
  signal: Omit<OrderedSignal, 'appendMs'>,
): boolean {
  if (kind !== STEP_KIND_WAIT || (about || '') !== (signal.about || '')) return false;
  return names?.includes(signal.name) ?? name === signal.name;
}

/**
 * Matches signals with open waits. Both are given oldest first. Returns the waits to close, in order, each with its signal.
 * A wait without one was due before a signal that follows it. Other timers are left to the caller.
 * No signal counts as later than `nowMs`, although a broker whose clock was ahead may have stored it.
 */
export function closings<W extends OrderedWait, S extends OrderedSignal>(
  waits: Iterable<W>,
  signals: readonly S[],
  nowMs: number = Number.POSITIVE_INFINITY,
): [wait: W, signal?: S][] {
  /** By a signal's address: the waits that take it, newest first. */
  const takers = new Map<string, W[]>();
  const timers: W[] = [];
  let left = 0;
  for (const wait of [...waits].reverse()) {
    if (wait.dueMs >= 0 && (wait.kind === STEP_KIND_WAIT || wait.kind === STEP_KIND_SLEEP)) timers.push(wait);
    if (wait.kind !== STEP_KIND_WAIT) continue;
    left++;
    for (const name of wait.names ?? [wait.name]) {
      const address = addressOf(name, wait.about);
      takers.get(address)?.push(wait) ?? takers.set(address, [wait]);
    }
  }
  timers.sort((a, b) => lateFromMs(b) - lateFromMs(a));
  const closed = new Map<W, S | undefined>();
  const close = (wait: W, signal?: S): void => {
    if (closed.has(wait)) return;
    closed.set(wait, signal);
    if (wait.kind === STEP_KIND_WAIT) left--;
  };
  const takerOf = ({ name, about }: S): W | undefined => {
    const list = takers.get(addressOf(name, about));
    while (list?.length && closed.has(list.at(-1)!)) list.pop();
    return list?.at(-1);
  };
  for (const signal of signals) {
    if (left === 0) break;
    if (takerOf(signal) === undefined) continue;
    const arrivalMs = Math.min(signal.appendMs, nowMs);
    while (timers.length > 0 && lateFromMs(timers.at(-1)!) <= arrivalMs) close(timers.pop()!);
    const wait = takerOf(signal);
    if (wait !== undefined) close(wait, signal);
  }
  return Array.from(closed, ([wait, signal]) => (signal === undefined ? [wait] : [wait, signal]));
}

/** A signal that arrives at this time or later comes after the wait's timer. A timeout of 0 still takes what has arrived. */
export const lateFromMs = ({ dueMs, sinceMs }: OrderedWait): number => (sinceMs === 0 ? dueMs : dueMs + 1);
