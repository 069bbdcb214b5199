/** The rules of a `RunFilter` (proto/search.proto) that clients, shards and the history share. */
import { invalid } from '../base/errors.js';
import { taskd } from '../net/wire/generated/messages.js';
import { byName } from './labels.js';
import { labelProblem, labelsMax, labelsProblem } from './policy-rules.js';
import { isFinal } from './run.js';

const textLengthMax = 256;
export const parentsMax = 1_000;
/** The most values that the lists of a filter's labels may have together. */
const labelValuesMax = 1_000;

type Filter = taskd.RunFilter.$Properties;

/** Throws INVALID. */
export function checkSearchText(text: string): void {
  if (text.length <= textLengthMax) return;
  throw invalid(`the text has ${text.length} characters: search for at most ${textLengthMax}`);
}

/** Throws INVALID. @internal */
export function checkLabelChoices(choices: readonly taskd.LabelChoice.$Properties[]): void {
  if (choices.length > labelsMax) throw invalid(`there are ${choices.length} labels; at most ${labelsMax} are allowed`);
  const count = choices.reduce((sum, { values }) => sum + values!.length, 0);
  if (count > labelValuesMax) throw invalid(`the labels have ${count} values: give at most ${labelValuesMax}`);
  for (const { name, values } of choices) {
    if (values!.length === 0)
      throw invalid(`the label "${name}" has an empty list: give a value, or omit it to match all`);
    const problem = values!.map((value) => labelProblem(name!, value)).find(Boolean);
    if (problem !== undefined) throw invalid(problem);
  }
}

/** Returns the request's filter, which may be empty. Throws INVALID. @internal */
export function checkedFilter(request: { readonly filter?: Filter | null }): taskd.RunFilter {
  const filter = (request.filter ?? new taskd.RunFilter()) as taskd.RunFilter;
  const { labels, labelChoices, text, parents } = filter;
  checkSearchText(text);
  const problem = labelsProblem(labels.toSorted(byName));
  if (problem !== '') throw invalid(problem);
  checkLabelChoices(labelChoices);
  if (parents.length > parentsMax)
    throw invalid(`the search has ${parents.length} parents: give at most ${parentsMax}`);
  return filter;
}

/** Returns all conditions on labels in one form. @internal */
export function labelChoicesOf({ labels, labelChoices }: Filter): { name: string; values: string[] }[] {
  const single = (labels ?? []).map(({ name, value }) => ({ name: name!, values: [value!] }));
  return [...single, ...((labelChoices ?? []) as taskd.LabelChoice[])];
}

/** False if only shards can have matching runs. @internal */
export function needsHistory(filter: Filter): boolean {
  const { states, onlyDeadLetters, failure } = filter;
  return !onlyDeadLetters && !failure && !selectsByWait(filter) && (!states?.length || states.some(isFinal));
}

/** True if the filter has a condition on what a run waits for. @internal */
export function selectsByWait({ waitsForSignal, waitsAbout, onlyMismatched }: Filter): boolean {
  return Boolean(waitsForSignal || waitsAbout || onlyMismatched);
}

/** True if the filter's conditions on the time of the end hold. `endedMs` is undefined for an unfinished run. @internal */
export function endsInPeriod({ endedSinceMs, endedUntilMs }: Filter, endedMs: number | undefined): boolean {
  if (endedMs === undefined) return endedSinceMs == null && endedUntilMs == null;
  return endedMs >= (endedSinceMs ?? 0) && endedMs < (endedUntilMs ?? Number.POSITIVE_INFINITY);
}
