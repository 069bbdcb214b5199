/** A *plan* says what one trip, or one of its children, books and how that goes wrong. Its name decides all of that. */

import type { InMs } from '../../../../src/base/time-options.js';
import type { Submission } from '../../../../src/model/job-definition.js';
import type { Dice } from '../features.js';

/** No other feature has runs in these apps. */
export const tripApps = ['travel', 'hotel'] as const;
export type TripApp = (typeof tripApps)[number];

/**
 * What happens to a step. `fails` hits its first try, and `is refused` ends it for good, but not in a replay. The first try
 * of one that `times out` still has its effect. One that `hangs` outlasts the time that a deadline or an erasure gives it. One
 * that `is late` times out, and has its effect after its retry, perhaps when its run has left the worker.
 */
export type Mishap = 'fails' | 'is refused' | 'times out' | 'is late' | 'hangs';

/** A step or a call. */
export interface Booking {
  readonly name: string;
  readonly dice: Dice;
  readonly child: Plan | undefined;
  /** What it says about undoing. Only a call of a child with steps can lack an undo. */
  readonly declares: 'undo' | 'keep' | 'nothing';
  readonly mishap: Mishap | undefined;
  readonly undoMishap: 'fails' | 'is refused' | undefined;
}

export interface Plan {
  /** That of a child is `CALLER/CALL`. */
  readonly name: string;
  readonly app: TripApp;
  readonly dice: Dice;
  /** The stages follow each other. Each has parallel branches, and each branch has bookings that follow each other. */
  readonly stages: readonly (readonly (readonly Booking[])[])[];
  /** A run without stages has no steps, and one effect. */
  readonly isPlain: boolean;
  /**
   * Such a run has no undos. It pays, makes its one call, and refunds in a `catch`, perhaps after a sleep or a wait.
   * If it `forgets` to give these `cancellable: false`, they are refused.
   */
  readonly catches?: 'refunds' | 'forgets';
  /** It restarts until it has done this many laps. */
  readonly laps: number;
  readonly settings: InMs<
    Pick<Submission, 'key' | 'ordered' | 'concurrency' | 'finishWithinMs' | 'timeoutMs' | 'retry'>
  > & {
    readonly overlap?: 'cancel-previous';
  };
}

export interface TripArguments {
  readonly plan: string;
  readonly lap: number;
}

const tripsCount = 8;
const catchersCount = 2;
const depthMax = 2;

export const bookingsOf = ({ stages }: Plan): Booking[] => stages.flat(2);

export function withDescendants(plan: Plan): Plan[] {
  return [plan, ...bookingsOf(plan).flatMap(({ child }) => (child === undefined ? [] : withDescendants(child)))];
}

export function tripsOf(dice: Dice): Plan[] {
  const line = dice
    .for('line of trips')
    .pick<Plan['settings']>({ overlap: 'cancel-previous' }, { ordered: true }, { concurrency: 1 });
  const catchers = Array.from({ length: catchersCount }, (_, i) => catcherOf(`catcher-${i}`, dice));
  const trips = Array.from({ length: tripsCount }, (_, i) => {
    const plan = planOf(`trip-${i}`, 'travel', 0, dice);
    // A run that awaits a retry gives up its place in a concurrency.
    const shared = { key: 'traveller', ...line, ...(line.concurrency && { retry: { attemptsMax: 1 } }) };
    return i < 3 ? { ...plan, settings: { ...plan.settings, ...shared } } : plan;
  });
  return [...trips, ...catchers];
}

function catcherOf(name: string, all: Dice): Plan {
  const dice = all.for(name);
  const child = planOf(`${name}/stay`, dice.for('app').pick(...tripApps), 1, all);
  const stay: Booking = { name: 'stay', dice, child, declares: 'nothing', mishap: undefined, undoMishap: undefined };
  const catches = dice.for('catch').pick('refunds', 'forgets');
  return { name, app: 'travel', dice, stages: [[[stay]]], isPlain: false, laps: 1, catches, settings: {} };
}

function planOf(name: string, app: TripApp, depth: number, all: Dice): Plan {
  const dice = all.for(name);
  const isPlain = depth > 0 && dice.unit('plain') < 0.3;
  const booking = (step: string, stage: number): Booking => {
    const own = dice.for(step);
    const isCall = depth < depthMax && own.unit('call') < 0.3 / (depth + 1);
    const childApp = own.for('app').pick(...tripApps);
    const mishap = own.for('mishap').pick<Mishap>('fails', 'fails', 'is refused', 'times out', 'is late', 'hangs');
    const child = isCall ? planOf(`${name}/${step}`, childApp, depth + 1, all) : undefined;
    // After the first stage, the caller has marks.
    const mayLackUndo = child?.isPlain === false && stage > 0;
    return {
      ...{ name: step, dice: own, child },
      declares: mayLackUndo ? own.for('declares').pick('undo', 'keep', 'nothing') : 'undo',
      mishap: !isCall && own.unit('has mishap') < 0.2 ? mishap : undefined,
      undoMishap: own.unit('has undo mishap') < 0.2 ? own.for('undo mishap').pick('fails', 'is refused') : undefined,
    };
  };
  const top = [
    [['room'], ['charge']],
    [['seat', 'meal'], ['car']],
  ];
  const names = depth > 0 ? [[['hold']], [['pay']]] : dice.for('shape').pick(top, top.toReversed(), top.slice(1));
  const hasDeadline = dice.unit('has deadline') < 0.25 / (depth + 1);
  return {
    ...{ name, app, dice, isPlain, laps: depth === 0 && dice.unit('restarts') < 0.2 ? 2 : 1 },
    stages: isPlain ? [] : names.map((stage, i) => stage.map((branch) => branch.map((step) => booking(step, i)))),
    settings: {
      retry: { attemptsMax: dice.for('attempts').pick(1, 2, 3), delaysMs: [dice.for('delay').pick(0, 400)] },
      ...(hasDeadline && { finishWithinMs: dice.for('deadline').pick(200, 700, 2_000) }),
      ...(dice.unit('has timeout') < (isPlain ? 0.3 : 0.1) && { timeoutMs: isPlain ? 200 : 700 }),
    },
  };
}
