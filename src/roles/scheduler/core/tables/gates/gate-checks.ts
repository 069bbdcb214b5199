import { replayRulesDeclarations } from '../../../../../model/replay-rules.js';
import type { LogClock } from '../log/log-clock.js';
import { Place } from '../runs/run-table.js';
import { type Limits, limitsOf } from '../tasks/applied-limits.js';
import type { Gate } from './gate.js';
import type { GateTable } from './gate-table.js';
import type { LenderState } from './lenders.js';
import type { RateLine } from './rate-lines.js';

export interface CheckState extends LenderState {
  readonly logClock: LogClock;
  readonly windDowns: { readonly keepGates: boolean; keepersOf(gate: string): number[] };
}

/** The app's other shards, in which runs of its tasks may count for the same keys. See split/shared-limits.ts. */
export interface OtherShards {
  readonly gates: readonly GateTable[];
  /** False while it is another shard's turn to start runs with limits. */
  mayStart(createdMs: number): boolean;
}

const none: readonly never[] = [];

/** Says whether a gate has room for a run. It moves no run. See gates.ts. */
export class GateChecks {
  readonly #state: CheckState;
  /** Returns undefined unless the app is split, and has tasks. */
  otherShards: (appId: number) => OtherShards | undefined = () => undefined;
  /** The names of the gates at which runs wait for a wind-down, by their hashes. */
  readonly kept: Map<string, string> = new Map<string, string>();

  constructor(state: CheckState) {
    this.#state = state;
  }

  /**
   * The limits that keep the run from a permit: its own, or those of an earlier run that still waits for its lease.
   * Otherwise runs with higher limits would send that run back to the gate again and again.
   */
  reachedLimits(gate: Gate, row: number): Limits | undefined {
    const own = limitsOf(this.#state, row);
    if (!this.allows(gate, row, own)) return own;
    // A run without a rate takes nothing of the rates of others.
    const others = this.otherShards(this.#state.queues.of(row).app.id);
    for (const { limits } of gate.admitted) {
      if (!this.hasPlace(gate, row, limits, others)) return limits;
      if (own.rate != null && !this.hasRate(gate, row, limits, others)) return limits;
    }
    return undefined;
  }

  /** True if these limits allow the run beside the other permit holders. It may have a permit itself. */
  allows(gate: Gate, row: number, limits: Limits): boolean {
    const others = this.otherShards(this.#state.queues.of(row).app.id);
    return this.hasPlace(gate, row, limits, others) && this.hasRate(gate, row, limits, others);
  }

  /** Also counts the places that wind-downs keep. */
  hasPlace(gate: Gate, row: number, { concurrency }: Limits, others: OtherShards | undefined): boolean {
    if (concurrency === 0 || gate.loans?.mayBorrow(row)) return true;
    const { runs } = this.#state;
    let taken = gate.places - Number(runs.hasPlace(row, Place.PERMIT));
    for (const each of others?.gates ?? none) taken += each.underwayAt(gate.name);
    return taken < concurrency && taken + this.keepers(gate).length < concurrency;
  }

  hasRate(gate: Gate, row: number, { rate }: Limits, others: OtherShards | undefined): boolean {
    if (rate == null) return true;
    const { runs, logClock } = this.#state;
    const { nowMs } = logClock;
    let taken = gate.startsWithin(rate.perMs!, nowMs) + gate.starting - Number(runs.hasPlace(row, Place.PERMIT));
    for (const each of others?.gates ?? none) taken += each.find(gate.name)?.startsWithin(rate.perMs!, nowMs) ?? 0;
    return taken < rate.count!;
  }

  /** True if the runs of other tasks may pass this run, because it waits for a rate. See rate-lines.ts. */
  letsPass(gate: Gate, row: number): boolean {
    if (gate.processor !== '') return false;
    const { runs, queues, logClock, rules } = this.#state;
    const limits = limitsOf(this.#state, row);
    if (limits.rate == null || runs.policyOf(row)?.ordered || rules < replayRulesDeclarations) return false;
    const { app, processor } = queues.of(row);
    if (!this.hasRate(gate, row, limits, this.otherShards(app.id))) return true;
    let starved: RateLine | undefined;
    for (const line of gate.rateLines) {
      if (!line.isStarved(limitsOf(this.#state, line.head).rate, logClock.nowMs)) continue;
      if (starved === undefined || line.sinceMs < starved.sinceMs) starved = line;
    }
    return starved !== undefined && starved.processor !== processor;
  }

  /** The runs without a permit whose wind-downs keep a place at the gate. */
  keepers(gate: Gate): readonly number[] {
    const { windDowns } = this.#state;
    const keepers = windDowns.keepGates ? windDowns.keepersOf(gate.hash) : none;
    if (keepers.length > 0) this.kept.set(gate.hash, gate.name);
    return keepers;
  }
}
