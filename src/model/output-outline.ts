/**
 * Where a run's last restart is in its output, and the list of its children that have output. Children are numbered from 0,
 * through all restarts, so a cursor needs only numbers. See `OutputOutline` in proto/run-output.proto.
 */
import type { taskd } from '../net/wire/generated/messages.js';
import { outputKeptMax, outputLeasesMax } from './run-output.js';

export type OutputChild = Readonly<Pick<taskd.OutputChild, 'shard' | 'run' | 'index' | 'call'>>;

export interface OutputOutline {
  restartIndex: number;
  restartChild: number;
  restartMs: number;
  firstChild: number;
  children: OutputChild[];
}

export function emptyOutline(): OutputOutline {
  return { restartIndex: 0, restartChild: 0, restartMs: 0, firstChild: 0, children: [] };
}

export function copyOutline(outline: taskd.OutputOutline.$Properties): OutputOutline {
  const { restartIndex, restartChild, restartMs, firstChild, children } = outline as OutputOutline;
  return { restartIndex, restartChild, restartMs, firstChild, children: [...children] };
}

/** The number of children that were ever listed. */
export function childCount(outline: OutputOutline | undefined): number {
  return outline === undefined ? 0 : outline.firstChild + outline.children.length;
}

export function listChild(outline: OutputOutline, child: OutputChild): void {
  outline.children.push(child);
  keepChildren(outline, outputLeasesMax);
}

export function noteRestart(outline: OutputOutline, index: number, timeMs: number): void {
  outline.restartIndex = index;
  outline.restartChild = childCount(outline);
  outline.restartMs = timeMs;
  keepChildren(outline, outputKeptMax);
}

function keepChildren(outline: OutputOutline, kept: number): void {
  const dropped = outline.children.length - kept;
  if (dropped <= 0) return;
  outline.children.splice(0, dropped);
  outline.firstChild += dropped;
}
