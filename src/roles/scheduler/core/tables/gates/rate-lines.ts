/**
 * Lets the runs of other tasks pass a run that waits for its rate. That run moves to the *rate line* of its task, and so do
 * the task's later runs when they reach the front of the gate's line. So a gate looks at only one run of each task.
 *
 * The starts of other tasks count for the rate too, and could keep it used up for ever. A line that has had fewer starts
 * than its rate allows, for a whole period, is *starved*. Until it has had them, only runs without a rate pass it.
 */

import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { RunList } from '../runs/run-list.js';

/** It exists while it has runs. They are older than their task's runs in `Gate.waiting`. */
export class RateLine extends RunList {
  readonly processor: string;
  /** When the line began, or last had all the starts of a period. */
  sinceMs: number;
  #starts = 0;

  constructor(processor: string, nowMs: number) {
    super();
    this.processor = processor;
    this.sinceMs = nowMs;
  }

  countStart({ count }: taskd.Rate, atMs: number): void {
    if (++this.#starts < count) return;
    this.#starts = 0;
    this.sinceMs = atMs;
  }

  isStarved(rate: taskd.Rate.$Properties | null | undefined, nowMs: number): boolean {
    return rate != null && nowMs - this.sinceMs >= rate.perMs!;
  }
}
