/** The books of the services that the trips use, and what their processors and their agency have seen. */
import type { Run } from '../../../../src/model/run.js';
import { type Plan, withDescendants } from './plans.js';

/** The one step of a plain run. */
export const wholeRun = '';
/** The step that a `catch` undoes. */
export const caughtStep = 'deposit';

/** What a service has done for one idempotency key. */
export interface Effect {
  readonly key: string;
  /** The first run that has asked for it. */
  readonly trip: Trip;
  readonly step: string;
  readonly atMs: number;
  isUndone: boolean;
}

/** The beginning of one try of a step, an undo, or a plain run. */
export interface Act {
  readonly name: string;
  readonly isUndo: boolean;
  readonly lease: number;
  readonly atMs: number;
}

/** What is known of one run, which may be a child. */
export interface Trip {
  readonly id: string;
  readonly plan: Plan;
  caller?: string | undefined;
  readonly acts: Act[];
  /** By lap. */
  readonly stableIds: string[];
  /** By lap: the keys of the effects, also its children's, with which its code last came to the end. */
  readonly kept: string[][];
  /** When the first cancel that found it with marks was confirmed. */
  stoppedMs?: number;
  /** The run after its end, unless it is no longer kept. */
  view?: Run | undefined;
}

/** `doubt`: a try has timed out, was aborted or hangs. */
export type Event = 'cancel' | 'force' | 'erase' | 'failure' | 'doubt' | 'failed undo';

export class Books {
  readonly roots: readonly Plan[];
  readonly plans: ReadonlyMap<string, Plan>;
  readonly effects: Map<string, Effect> = new Map();
  readonly trips: Map<string, Trip> = new Map();
  /** By plan and first key: when code has first got that result. */
  readonly seenMs: Map<string, number> = new Map();
  /** The idempotency key of each undo, with what it undoes. */
  readonly undoKeys: Map<string, string> = new Map();
  /** The first key of each result whose undo has succeeded, or has been refused. */
  readonly settled: Set<string> = new Set();
  readonly #events: { readonly plan: Plan; readonly event: Event }[] = [];

  constructor(roots: readonly Plan[]) {
    this.roots = roots;
    this.plans = new Map(roots.flatMap(withDescendants).map((plan) => [plan.name, plan]));
  }

  trip(id: string, plan: Plan): Trip {
    if (!this.trips.has(id)) this.trips.set(id, { id, plan, acts: [], stableIds: [], kept: [] });
    return this.trips.get(id)!;
  }

  note(plan: Plan, event: Event): void {
    this.#events.push({ plan, event });
  }

  /** True if one of the events has happened to a run of one of the plans. */
  has(plans: readonly Plan[], ...events: Event[]): boolean {
    return this.#events.some(({ plan, event }) => plans.includes(plan) && events.includes(event));
  }

  /** The plan and those of its callers, nearest first. */
  pathOf(plan: Plan): Plan[] {
    const caller = this.plans.get(plan.name.split('/').slice(0, -1).join('/'));
    return [plan, ...(caller === undefined ? [] : this.pathOf(caller))];
  }
}
