/**
 * Enforces the own limits of a job whose runs have their task's key (see `jobLimitsOf`). Such a run needs two permits: first
 * that of its job's gate, and then that of its key's. So a run that waits for its job takes no place of the key. It keeps the
 * first permit as long as it would keep the second, and also while it waits for that one.
 *
 * The permits and starts count in the job's `Gate`, together with those of the job's runs that have no key. Only gates.ts calls
 * this class, and its rules for a non-owner hold here too.
 */

import { LargeMap } from '../../../../../base/large-map.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { RowSet } from '../../containers/columns.js';
import { RunList } from '../runs/run-list.js';
import { jobLimitsOf, type Limits } from '../tasks/applied-limits.js';
import type { Gate } from './gate.js';
import type { CheckState, GateChecks } from './gate-checks.js';
import type { GateTable } from './gate-table.js';

/** The runs of one job. It has the name of the job's gate. */
export class JobLine {
  readonly name: string;
  /** These have `Place.AT_GATE`. */
  readonly waiting: RunList = new RunList();
  readonly holders: Set<number> = new Set<number>();

  constructor(name: string) {
    this.name = name;
  }
}

export class JobGates {
  readonly lines: LargeMap<string, JobLine> = new LargeMap<string, JobLine>();
  readonly #state: CheckState;
  readonly #table: GateTable;
  readonly #checks: GateChecks;
  readonly #mark: (row: number, isAtGate: boolean) => void;
  readonly #lineOf = new LargeMap<number, JobLine>();
  readonly #waiting = new RowSet();
  /** The holders that are leased or rest. They count in `Gate.leased`. */
  readonly #underway = new RowSet();

  /** `mark` sets or clears `Place.AT_GATE`, which gates.ts owns. */
  constructor(state: CheckState, table: GateTable, checks: GateChecks, mark: (row: number, isAtGate: boolean) => void) {
    this.#state = state;
    this.#table = table;
    this.#checks = checks;
    this.#mark = mark;
  }

  /** The line in which the run waits or has a permit. */
  of(row: number): JobLine | undefined {
    return this.#state.runs.job.get(row) === 0 ? undefined : this.#lineOf.get(row);
  }

  isWaiting(row: number): boolean {
    return this.#waiting.has(row);
  }

  /** The run must be in no line and no queue. */
  wait(row: number, isFirst: boolean): JobLine {
    const { runs } = this.#state;
    const line = this.#join(row);
    if (isFirst) line.waiting.insertBefore(runs, row, line.waiting.head);
    else line.waiting.push(runs, row);
    this.#mark(row, true);
    this.#waiting.add(row);
    return line;
  }

  /** Gives the run a permit whatever the limits say, unless it has one. */
  permit(row: number): JobLine {
    const line = this.#join(row);
    this.#stopWaiting(line, row);
    if (line.holders.has(row)) return line;
    line.holders.add(row);
    this.#table.named(line.name).permits++;
    return line;
  }

  /** For a holder. One that isn't underway counts for the rate as if it had started. */
  setUnderway({ name }: JobLine, row: number, isUnderway: boolean): void {
    if (this.#underway.has(row) === isUnderway) return;
    if (isUnderway) this.#underway.add(row);
    else this.#underway.delete(row);
    this.#table.named(name).leased += isUnderway ? 1 : -1;
  }

  /** Takes the run out of the line, or takes its permit back. */
  remove(line: JobLine, row: number): void {
    this.#stopWaiting(line, row);
    this.setUnderway(line, row, false);
    if (line.holders.delete(row)) this.#table.named(line.name).permits--;
    this.#lineOf.delete(row);
    if (line.waiting.size + line.holders.size === 0) this.lines.delete(line.name);
  }

  /** The limit of its job that forbids the run beside the other holders. It may be a holder itself. */
  reached(line: JobLine, row: number): 'concurrency' | 'rate' | undefined {
    const limits = jobLimitsOf(this.#state, row);
    if (limits === undefined) return undefined;
    const gate = this.#table.named(line.name);
    const own = Number(line.holders.has(row));
    const { concurrency, rate } = limits;
    if (concurrency > 0 && gate.places - own + this.keepers(line, row).length >= concurrency) return 'concurrency';
    if (rate == null) return undefined;
    const starting = gate.starting - (this.#underway.has(row) ? 0 : own);
    return gate.startsWithin(rate.perMs!, this.#state.logClock.nowMs) + starting < rate.count! ? undefined : 'rate';
  }

  /** The ids of the other runs without a permit whose wind-downs keep a place of the job. */
  keepers({ name, holders }: JobLine, row: number): readonly number[] {
    const { runs } = this.#state;
    const keepers = this.#checks.keepers(this.#table.named(name));
    return keepers.filter((run) => run !== runs.id.get(row) && !holders.has(runs.find(run)));
  }

  /** Counts a lease. `appendMs` is as in `Gates.leased`. */
  leased(row: number, { rate }: Limits, appendMs: number | undefined): Gate {
    const line = this.permit(row);
    const gate = this.#table.named(line.name);
    this.setUnderway(line, row, true);
    if (rate != null && appendMs !== undefined) gate.countStart(rate as taskd.Rate, appendMs);
    return gate;
  }

  #join(row: number): JobLine {
    const name = this.#lineOf.get(row)?.name ?? this.#table.nameOf(row, '');
    let line = this.lines.get(name);
    if (line === undefined) this.lines.set(name, (line = new JobLine(name)));
    this.#lineOf.set(row, line);
    return line;
  }

  #stopWaiting(line: JobLine, row: number): void {
    if (!this.#waiting.delete(row)) return;
    line.waiting.remove(this.#state.runs, row);
    this.#mark(row, false);
  }
}
