/** Checkers of `ordered` and `overlap`. Each yields the broken rules. */
import { concurrent, described, groupBy, type Notes, offsetOf } from './notes.js';
import type { Task } from './tasks.js';

const isInLine = ({ ordered, overlap }: Task): boolean => ordered === true || overlap !== undefined;

/** The runs of a key execute one at a time. Once one has started, no earlier one is called or begins a step. */
export function* checkOrder(notes: Notes): Generator<string> {
  const calls = notes.calls.map((call) => ({ call, fromMs: call.atMs, toMs: call.atMs }));
  const all = [...calls, ...notes.works].filter(({ call }) => isInLine(call.task)).sort((a, b) => a.fromMs - b.fromMs);
  for (const works of groupBy(all, ({ call }) => call.task.key!).values()) {
    for (const [i, { call }] of works.entries()) {
      const before = works[i - 1]?.call ?? call;
      if (offsetOf(before.run) > offsetOf(call.run)) yield `overtaking: ${described(before)} before ${described(call)}`;
    }
    for (const open of concurrent(works)) {
      const [first, last] = [open[0]!.call, open.at(-1)!.call];
      if (first.run !== last.run) yield `two runs of a key at once: ${described(first)} and ${described(last)}`;
    }
  }
}

/** The ordered runs of one client get their ids in the order of its calls. */
export function* checkCallOrder(notes: Notes): Generator<string> {
  const ordered = notes.created.filter(({ task }) => task.ordered).sort((a, b) => a.task.number - b.task.number);
  for (const line of groupBy(ordered, ({ by, task }) => `${by} ${task.key}`).values()) {
    for (const [i, { run }] of line.entries()) {
      const before = line[i - 1]?.run ?? run;
      if (offsetOf(before) > offsetOf(run)) yield `run ${before} was submitted before run ${run}, but is behind it`;
    }
  }
}

/**
 * With either kind of `overlap`, a run gets no lease once a later one exists: it was cancelled, or it had ended. Only a
 * run with steps is resumed to learn of its cancel, and begins no step then. The last run isn't cancelled. A submission
 * is skipped only for a run that hasn't ended, and is then never executed.
 */
export function* checkOverlap(notes: Notes): Generator<string> {
  const all = [...notes.tasks].filter(([, task]) => task.overlap !== undefined);
  for (const [key, runs] of groupBy(all, ([, task]) => task.key!)) {
    const ids = runs.map(([run]) => run).sort((a, b) => offsetOf(a) - offsetOf(b));
    const calls = notes.calls.filter(({ task }) => task.key === key);
    for (const call of calls) {
      const isResumed = call.task.wait !== undefined && calls.find(({ run }) => run === call.run) !== call;
      if (isResumed && !notes.works.some((work) => work.call === call)) continue;
      const next = ids[ids.indexOf(call.run) + 1];
      if (next !== undefined && offsetOf(next) < call.lease)
        yield `overlap: run ${next} exists, but ${described(call)}`;
    }
    if (notes.ends.get(ids.at(-1)!)?.state === 'CANCELLED') yield `the newest run, ${ids.at(-1)}, was cancelled`;
  }
  for (const { task, run, askedMs, isSkipped } of notes.of('submitted')) {
    if (!isSkipped) continue;
    if (task.overlap !== 'skip') yield `task ${task.number} was skipped for run ${run} without overlap: 'skip'`;
    if (notes.ends.get(run)!.atMs < askedMs) yield `task ${task.number} was skipped for run ${run}, which had ended`;
    const call = notes.calls.find((each) => each.task.number === task.number && each.run !== run);
    if (call !== undefined) yield `a skipped task was executed: ${described(call)}`;
  }
}
