/** An open wait follows the code: it takes the signals that newer code adds to it, and gets a time limit if it has none. */
import { taskd } from '../net/wire/generated/messages.js';
import type { Step } from './journal/entry.js';
import { awaitedSignals, type StoredStep } from './journal/stored-step.js';

export const hasTimeLimit = ({ delayMs, untilMs, widening }: Step): boolean =>
  (delayMs ?? untilMs ?? widening?.untilMs) != null;

/** True for a wait for signals whose outcome no earlier execution has got, if it has one. `seen` is the number of entries that they had. */
export function mayWiden({ kind, state, hasSignal, lastIndex }: StoredStep, seen: number): boolean {
  return kind === 'waitFor' && (state === 'open' || ((hasSignal || state === 'timed out') && lastIndex >= seen));
}

/** `asked` is the entry with which the code would open this wait now. Undefined if that adds nothing. */
export function widenedWait(
  { firstId, opening, signals }: StoredStep,
  asked: Step,
): taskd.WidenedWait.$Properties | undefined {
  const names = awaitedSignals(asked).names.filter((name) => !signals!.names.includes(name));
  const addsLimit = hasTimeLimit(asked) && !hasTimeLimit(opening!);
  if (names.length === 0 && !addsLimit) return undefined;
  const { delayMs = null, untilMs = null } = addsLimit ? asked : {};
  return { wait: firstId, opening: taskd.Step.encode(opening!).finish(), names, delayMs, untilMs };
}

/** True if the wait has ended at its time limit, and code without a limit must not get that outcome. */
export const needsTimeLimit = ({ state, opening }: StoredStep): boolean =>
  state === 'timed out' && (opening!.isRequired ? hasTimeLimit(opening!) : opening!.widening?.untilMs != null);
