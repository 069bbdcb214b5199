/** The limits of a search for runs. Shards and the history apply the same ones. */
import { invalid } from '../base/errors.js';
import { taskd } from '../net/wire/generated/messages.js';
import { byName } from './labels.js';
import { labelsProblem } from './policy-rules.js';

const textLengthMax = 256;
export const parentsMax = 1_000;

/** Throws INVALID. */
export function checkSearchText(text: string): void {
  if (text.length <= textLengthMax) return;
  throw invalid(`the text has ${text.length} characters: search for at most ${textLengthMax}`);
}

/** Returns the request's filter, which may be empty. Throws INVALID. @internal */
export function checkedFilter(request: taskd.SearchRunsRequest): taskd.RunFilter {
  const filter = (request.filter ?? new taskd.RunFilter()) as taskd.RunFilter;
  const { labels, text, parents } = filter;
  checkSearchText(text);
  const problem = labelsProblem(labels.toSorted(byName));
  if (problem !== '') throw invalid(problem);
  if (parents.length > parentsMax)
    throw invalid(`the search has ${parents.length} parents: give at most ${parentsMax}`);
  return filter;
}
