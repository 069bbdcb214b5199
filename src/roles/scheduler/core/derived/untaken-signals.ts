import { replayRulesCancels } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Signal, Wait } from '../tables/journals/journal.js';
import type { Tables } from '../tables/shard-state.js';

/** What newer code might bring together: see `LeftOff.widened`. */
export interface Untaken {
  /** The signals of the inbox that have the `about` of an open wait, but none of its names. */
  readonly signals: readonly Signal[];
  /** The open waits with the `about` of such a signal. */
  readonly waits: readonly Readonly<Wait>[];
}

/** Undefined if the run has no such signals, or is cancelled or held. */
export function untakenOf(
  { runs, journals, rules }: Tables<'runs' | 'journals' | 'rules'>,
  row: number,
): Untaken | undefined {
  if (rules < replayRulesCancels || !journals.hasInbox(row) || runs.compensates(row)) return undefined;
  const journal = journals.of(row)!;
  if (journal.waits === undefined || journal.mismatch !== undefined) return undefined;
  const open = [...journal.waits.values()].filter(({ kind }) => kind === taskd.StepKind.STEP_KIND_WAIT);
  const signals = withAboutOf(open, journal.inbox!);
  return signals.length === 0 ? undefined : { signals, waits: withAboutOf(signals, open) };
}

function withAboutOf<T extends Pick<Signal, 'about'>>(
  others: readonly Pick<Signal, 'about'>[],
  all: readonly T[],
): T[] {
  const abouts = new Set(others.map(({ about }) => about));
  return all.filter(({ about }) => abouts.has(about));
}
