/**
 * The world `policies`: two shards, each with two schedulers and four workers, under the faults of the core's
 * simulation (test/roles/scheduler/core/simulated-shard.ts). Clients use limits, idempotency keys, routes, parts, overlap
 * rules, and jobs that run after jobs of both shards. The checkers are in policies/. After the last fault, everything
 * must end. Only the cores of schedulers and workers are real, so a seed is cheap.
 */
import { murmur2 } from '../../src/base/murmur2.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { EventQueue } from '../roles/scheduler/core/event-queue.js';
import { SimClocks } from '../roles/scheduler/core/simulated-clocks.js';
import { SimFailure } from '../roles/scheduler/core/simulated-scheduler.js';
import { chaosMs } from '../roles/scheduler/core/simulated-shard.js';
import { PolicyShard } from './policies/policy-shard.js';
import { SavedStates } from './policies/saved-states.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** A job that catches up on all its missed fires can take minutes, if each record is read late. */
const endMs = 1_200_000;
const logTail = 100;

type Codecs = Record<string, { decode(value: Uint8Array): unknown }>;

function lineOf(atMs: number, shard: number, offset: number, type: number, value: Uint8Array): string {
  const name = taskd.RecordType[type]!.toLowerCase().replace(/(?:^|_)(.)/g, (_, first: string) => first.toUpperCase());
  return `${atMs} ${shard}:${offset} ${name} ${JSON.stringify((taskd as unknown as Codecs)[name]!.decode(value))}`;
}

/** The world `checkpoints` is the world `policies` with schedulers that start from checkpoints. */
export function runCheckpointsSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  return runPoliciesSeed(seed, options, true);
}

export async function runPoliciesSeed(
  seed: number,
  { print }: ScenarioOptions = {},
  hasCheckpoints = false,
): Promise<WorldResult> {
  const random = new SeededRandom(seed);
  const events = new EventQueue();
  const clocks = new SimClocks(seed, events);
  const shards: PolicyShard[] = [];
  const lines: (() => string)[] = [];
  let digest = 0;
  for (const index of [0, 1]) {
    const shard = new PolicyShard(random, events, clocks, shards);
    shards.push(shard);
    if (hasCheckpoints) shard.checkpoints = new SavedStates(shard);
    shard.onRecord = ({ type, value }, offset) => {
      const { nowMs } = events;
      digest = (Math.imul(digest, 31) + murmur2(value!) + nowMs) >>> 0;
      lines.push(() => lineOf(nowMs, index, offset, type!, value!));
      print?.(lines.at(-1)!());
    };
  }
  const awaits = (): string | undefined => shards.map((shard) => shard.awaits()).find((each) => each !== undefined);
  let problem: Error | undefined;
  try {
    for (const shard of shards) shard.start();
    events.runUntil(endMs, () => events.nowMs > chaosMs && awaits() === undefined);
    if (awaits() !== undefined) throw new SimFailure(`long after the last fault, a shard still awaits ${awaits()}`);
    for (const shard of shards) shard.compareAll();
  } catch (error) {
    problem = error as Error;
  }
  const counts: Record<string, number> = {};
  for (const shard of shards) {
    for (const [name, count] of Object.entries(shard.counts)) counts[name] = (counts[name] ?? 0) + count;
  }
  return {
    seed,
    problem,
    counts,
    events: lines.length,
    virtualMs: events.nowMs,
    digest,
    faults: `kills, pauses, cuts and outages for ${chaosMs / 1_000} s`,
    log: lines.slice(-logTail).map((line) => line()),
  };
}
