/** Answers a reader's questions about the children in a run's outline. */
import { ErrorCode, invalid, TaskdError } from '../../../base/errors.js';
import { childCount, type OutputChild, type OutputOutline } from '../../../model/output-outline.js';
import { outputKeptMax, outputLeasesMax, outputPageChildren } from '../../../model/run-output.js';
import type { taskd } from '../../../net/wire/generated/messages.js';

type Listed = taskd.OutputChild.$Properties;

function listed({ firstChild, children }: OutputOutline, number: number): Listed {
  return { ...children[number - firstChild]!, number };
}

function check(id: string, outline: OutputOutline, number: number, end: number): void {
  if (number >= end) throw invalid(`the cursor has a child that run ${id} doesn't have: begin without it`);
  if (number >= outline.firstChild) return;
  const cause = `a run lists its latest ${outputLeasesMax} children with output, and a restart keeps ${outputKeptMax}`;
  const message = `output of children of run ${id} is no longer listed, because ${cause}: watch without a cursor`;
  throw new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message);
}

/** A page of children, from the number `child` on. */
export function childrenFrom(id: string, outline: OutputOutline, child: number): Listed[] {
  check(id, outline, child, childCount(outline) + 1);
  const length = Math.min(outputPageChildren, childCount(outline) - child);
  return Array.from({ length }, (_, i) => listed(outline, child + i));
}

export function childrenWith(id: string, outline: OutputOutline, numbers: readonly number[]): Listed[] {
  return numbers.slice(0, outputPageChildren).map((number) => {
    check(id, outline, number, childCount(outline));
    return listed(outline, number);
  });
}

/** The first page of those children that `isChosen`. */
export function childrenThat(outline: OutputOutline, isChosen: (child: OutputChild) => boolean): Listed[] {
  const chosen = outline.children.flatMap((child, i) => (isChosen(child) ? outline.firstChild + i : []));
  return chosen.slice(0, outputPageChildren).map((number) => listed(outline, number));
}
