/** A *correction* is what a replay gets instead of its dead letter's arguments and labels. Replay rules 25 or later. */

import { runArgumentsBytesMax } from '../../../../base/limits.js';
import { addedLabelsProblem, type LabelList, mergedLabels } from '../../../../model/labels.js';
import { replayRulesTasks } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { isHalfUndone } from './stored-stop.js';

export interface Correction {
  /** Set if the record that creates the replay has its arguments, and says in which form. */
  readonly arguments: 'bytes' | 'artifact' | undefined;
  /** All labels of the replay. */
  readonly labels: LabelList;
}

/** The fields of a RunReplay, or of a call's child. */
type Given = Pick<taskd.RunReplay.$Properties, 'arguments' | 'argumentsArtifact'> & { readonly labels: LabelList };

export function isCorrecting({ rules }: Tables<'rules'>, given: Given): boolean {
  return rules >= replayRulesTasks && (given.arguments != null || given.labels.length > 0);
}

/** Returns the correction of the dead letter in the row `dead`, or why it is refused. Undefined if there is none. */
export function correctionOf(
  state: Tables<'runs' | 'relations' | 'rules' | 'journals' | 'stopFacts'>,
  dead: number,
  given: Given,
): Correction | string | undefined {
  if (!isCorrecting(state, given)) return undefined;
  if (given.arguments != null && isHalfUndone(state, dead))
    return "the dead letter's steps are only partly undone, and their undos need its arguments: first replay it without arguments";
  const inherited = state.runs.terms.labelsOf(dead);
  const problem =
    addedLabelsProblem(inherited, given.labels, 'dead letter') ||
    (given.arguments == null ? '' : argumentsProblem(state, dead, given.arguments.length));
  if (problem !== '') return problem;
  const form = given.argumentsArtifact ? 'artifact' : 'bytes';
  return { arguments: given.arguments == null ? undefined : form, labels: mergedLabels(inherited, given.labels) };
}

function argumentsProblem({ runs, relations }: Tables<'runs' | 'relations'>, dead: number, bytes: number): string {
  if (bytes > runArgumentsBytesMax)
    return `the arguments have ${bytes} bytes; at most ${runArgumentsBytesMax} are allowed`;
  const isPart = runs.hasTrait(dead, Trait.PART);
  if (!isPart && !relations.groups.has(dead)) return '';
  const { map, summary } = runs.policyOf(dead)!;
  if (!map) {
    return "a run and its parts share their arguments, so a replay can't change them: replay without arguments, or start a new run";
  }
  if (isPart || summary !== '') return '';
  return 'a map without a summary has no arguments of its own: replay its dead items with new arguments';
}
