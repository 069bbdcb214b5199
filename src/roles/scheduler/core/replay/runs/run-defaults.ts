/** Stores the defaults that a worker's schema has generated for a run. See `RunStep.defaults`. */

import { replayRulesCancels } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { argumentsMark, defaultsOf, hasDefaults } from '../../derived/stored-defaults.js';
import type { Tables } from '../../tables/shard-state.js';

type State = Tables<'runs' | 'journals' | 'rules'>;

/** Returns false if the record at `offset` has no defaults that count. */
export function storeDefaults(
  state: State,
  row: number,
  message: taskd.RunStep | taskd.RunPrepared,
  offset: number,
): boolean {
  if (state.rules < replayRulesCancels || !hasDefaults(message) || state.runs.isErased(row)) return false;
  const { defaults, defaultsArtifact: digest } = message;
  const artifact = digest === '' ? undefined : { digest, at: offset };
  state.journals.ensure(row).defaults = { bytes: new Uint8Array(defaults), artifact, mark: argumentsMark(state, row) };
  return true;
}

/** Applies a RunStep without a step. */
export function storeDefaultsOfLease(state: State, message: taskd.RunStep, offset: number): boolean {
  const { runs } = state;
  const row = runs.find(message.run);
  const hasLease = row !== 0 && runs.isLeased(row) && runs.lease.get(row) === message.token;
  return hasLease && storeDefaults(state, row, message, offset);
}

/** A part with its parent's arguments also has the key and the labels that were computed from them. */
export function inheritDefaults(state: State, row: number, parent: number): void {
  const defaults = state.rules < replayRulesCancels ? undefined : defaultsOf(state, parent);
  if (defaults?.mark === argumentsMark(state, row) && defaultsOf(state, row) === undefined)
    state.journals.ensure(row).defaults = defaults;
}
