/**
 * Separates the labels of an encoded RunPolicy from its other settings, which runs with different labels can share.
 *
 * So a run that has only labels has no policy, and passes no gate.
 */
import type { LabelList } from '../../../../../model/labels.js';
import { labelsProblem } from '../../../../../model/policy-rules.js';
import { FieldReader, type Range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { tryDecode } from '../../formats/hot-records.js';

const labelTag = 0x7a;
const reader = new FieldReader();

export interface LabelledPolicy {
  readonly labels: LabelList;
  /** The policy without its labels. Undefined if it has nothing else. */
  readonly rest: taskd.RunPolicy | undefined;
}

/** Returns undefined if the policy has no labels, or invalid ones. The check of the whole policy then reports these. */
export function labelledPolicy(value: Uint8Array, { start, end }: Range): LabelledPolicy | undefined {
  let hasLabels = false;
  let hasOthers = false;
  for (reader.begin(value, start, end); reader.hasMore;) {
    const tag = reader.number();
    if (tag === labelTag) hasLabels = true;
    else hasOthers = true;
    reader.skip(tag);
  }
  const policy = hasLabels ? tryDecode(taskd.RunPolicy, value.subarray(start, end)) : undefined;
  if (policy === undefined || labelsProblem(policy.labels) !== '') return undefined;
  const { labels } = policy;
  policy.labels = [];
  return { labels, rest: hasOthers ? policy : undefined };
}

export function encodedWithoutLabels(policy: taskd.RunPolicy.$Properties): Uint8Array {
  return taskd.RunPolicy.encode({ ...policy, labels: null }).finish();
}
