/**
 * Asks workers for the settings that a task computes from a run's arguments. See proto/preparations.proto.
 *
 * Workers with the current declaration are asked first. If they all refuse the arguments, those of other releases are
 * asked, so that a deploy kills no run that a connected worker accepts. A setting whose function fails is asked for in the same
 * way. If it fails everywhere, the run becomes a dead letter.
 */

import { type Computable, computables } from '../../../../../model/lack-labels.js';
import { replayRulesCancels, replayRulesDefaults } from '../../../../../model/replay-rules.js';
import { Bit } from '../../../../../model/setting-origins.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { computedProblem, keyHolder } from '../../derived/computed-settings.js';
import { computedBits, lackedBits } from '../../derived/fixed-settings.js';
import { heirOf } from '../../derived/heirs.js';
import { freeKeyRefusal, heldKeyRefusal } from '../../derived/key-refusals.js';
import {
  copiedDefaults,
  type DefaultsFields,
  defaultsOf,
  fieldsOfDefaults,
  hasDefaults,
} from '../../derived/stored-defaults.js';
import { withRunIds } from '../../formats/run-mentions.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';

/** Maximum number of open requests of a session. */
const requestsMax = 256;
const answerMs = 60_000;
const returnedMs = 1_000;
/** A run is offered to at most this many workers with the same declaration. */
const refusalsMax = 16;
const errorLengthMax = 4_096;

type Result = Pick<taskd.RunPrepared.$Properties, Computable | 'computed' | 'error' | 'keyHolder' | 'heir'> &
  DefaultsFields;

function valueProblem(name: Computable, answer: taskd.PreparationAnswer): string {
  if (name === 'debounce' && answer.debounce === '') return 'debounce.key is missing: return a text';
  return computedProblem({ [name]: answer[name] });
}

const namesIn = (bits: number): Computable[] => computables.filter((name) => bits & Bit[name]);

/** The search for the computed settings of one run. */
export interface Inquiry {
  /** The record with the arguments that it is about. */
  readonly argumentsAt: number;
  isWritten: boolean;
  /** What workers have computed so far, and the bits of these settings. */
  readonly values: Partial<Pick<taskd.RunPrepared, Computable>>;
  computed: number;
  /** The defaults that their schemas have generated. Each further worker gets them. */
  defaults?: DefaultsFields;
  /** The first failure of each function. */
  readonly failures: Partial<Record<Computable, string>>;
  /** True once the schema of a worker has accepted the arguments. */
  isAccepted: boolean;
  /** Why the arguments can't be read, or ''. */
  problem: string;
  /** The worker that was asked last. It may answer until `untilMs`. */
  asked: Session | undefined;
  number: number;
  untilMs: number;
  /** The workers that have refused the arguments, or have left a setting open: their declarations' hashes, by their ids. */
  refusals: Map<string, string> | undefined;
  /** The first refusal. */
  error: string;
}

interface Request {
  readonly inquiry: Inquiry;
  readonly hash: string;
  /** The settings that the worker was asked for. */
  readonly bits: number;
  readonly untilMs: number;
}

export interface Round {
  /** Returns the fields of the run's RunPrepared if they are known. Otherwise asks a worker, if that is due. */
  resultFor(row: number, inquiry: Inquiry): Result | undefined;
}

export class Inquiries {
  readonly #state: ShardState;
  readonly #owner: Owner;
  /** By their numbers, oldest first. */
  readonly #requests = new WeakMap<Session, Map<number, Request>>();
  #numbers = 0;

  constructor(state: ShardState, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
  }

  begin(row: number): Inquiry {
    const argumentsAt = this.#state.runs.argumentsAt(row);
    return {
      argumentsAt,
      isWritten: false,
      values: {},
      computed: 0,
      failures: {},
      isAccepted: false,
      problem: '',
      asked: undefined,
      number: 0,
      untilMs: 0,
      refusals: undefined,
      error: '',
    };
  }

  answered(session: Session, answer: taskd.PreparationAnswer): void {
    const requests = this.#requests.get(session);
    const request = requests?.get(answer.number);
    if (request === undefined) return;
    requests!.delete(answer.number);
    const { inquiry, hash, bits } = request;
    if (inquiry.number !== answer.number) return;
    const { refusal, problem, failures, isReturned } = answer;
    inquiry.untilMs = isReturned ? this.#owner.monoMs + returnedMs : 0;
    inquiry.problem = problem.slice(0, errorLengthMax);
    if (isReturned || problem !== '') return;
    inquiry.error ||= refusal.slice(0, errorLengthMax);
    inquiry.isAccepted ||= refusal === '';
    if (hasDefaults(answer)) inquiry.defaults = copiedDefaults(answer);
    for (const name of refusal === '' ? namesIn(bits) : []) {
      const value = { [name]: answer[name] };
      const error = failures.find(({ setting }) => setting === name)?.error || valueProblem(name, answer);
      if (error !== '') inquiry.failures[name] ??= error.slice(0, errorLengthMax);
      else {
        Object.assign(inquiry.values, value);
        inquiry.computed |= Bit[name];
      }
    }
    if (bits & ~inquiry.computed) (inquiry.refusals ??= new Map()).set(session.info.workerId, hash);
  }

  /** `workers` are all that have the task's processor. */
  round(task: TaskEntry, workers: readonly Session[]): Round {
    const all = workers.filter((each) => hashOf(each, task) === task.newest);
    const able = all.filter((each) => functionsOf(each, task) === computedBits(task.current));
    const current = able.length > 0 ? able : all;
    const computed = current.length > 0 ? functionsOf(current[0]!, task) : 0;
    let free = current.filter((each) => this.#hasRoom(each));
    return {
      resultFor: (row, inquiry) => {
        if (inquiry.problem !== '') return { error: inquiry.problem };
        const wanted = lackedBits(this.#state, row, task) & computed & ~inquiry.computed;
        if (wanted === 0) return this.#result(task, row, inquiry);
        // The arguments may have to be read from the log, which doesn't have this run yet. See `ShardCore.preview`.
        if (inquiry.argumentsAt >= this.#state.uncommittedFrom) return undefined;
        if (inquiry.untilMs > this.#owner.monoMs && inquiry.asked!.isCurrent) {
          this.#owner.timers.lookAgainIn(inquiry.untilMs - this.#owner.monoMs);
        } else if (inquiry.refusals !== undefined) return this.#passOn(task, row, inquiry, wanted, current, workers);
        else if (free.length > 0) {
          const asked = this.#ask(task, row, inquiry, wanted, free);
          if (asked !== undefined && !this.#hasRoom(asked)) free = free.filter((each) => each !== asked);
        }
        return undefined;
      },
    };
  }

  #passOn(
    task: TaskEntry,
    row: number,
    inquiry: Inquiry,
    wanted: number,
    current: readonly Session[],
    workers: readonly Session[],
  ): Result | undefined {
    const { router, timers, monoMs } = this.#owner;
    const hashes = [...inquiry.refusals!.values()];
    const isLeft = (worker: Session): boolean =>
      !inquiry.refusals!.has(worker.info.workerId) &&
      hashes.filter((hash) => hash === hashOf(worker, task)).length < refusalsMax;
    const left = (current.some(isLeft) ? current : workers).filter(isLeft);
    const computing = left.filter((each) => functionsOf(each, task) & wanted);
    if (computing.length > 0) {
      const free = computing.filter((each) => this.#hasRoom(each));
      this.#ask(task, row, inquiry, wanted, free);
      return undefined;
    }
    const failed = namesIn(wanted).find((name) => name in inquiry.failures);
    // Only releases without these settings may accept the arguments. A lease shows whether they do.
    if (failed === undefined && (inquiry.isAccepted || left.length > 0)) return this.#result(task, row, inquiry);
    if (router.mayReconnect(monoMs)) {
      timers.lookAgainIn(returnedMs);
      return undefined;
    }
    if (failed === undefined) return { error: inquiry.error };
    const problem = `no worker could compute the ${failed} of task "${task.name}"`;
    const remedy = 'make its function work for such arguments, and replay the run';
    return this.#result(task, row, inquiry, `${problem}: ${remedy}. The error: ${inquiry.failures[failed]}`);
  }

  /** A duplicate doesn't execute, so the `error` of another setting doesn't matter for it. */
  #result(task: TaskEntry, row: number, { values, computed, defaults }: Inquiry, error = ''): Result {
    const { name, current } = task;
    const bits = lackedBits(this.#state, row);
    const isKeyed = (bits & Bit.idempotencyKey) !== 0;
    const idempotencyKey = isKeyed ? (values.idempotencyKey ?? current!.idempotencyKey) : '';
    const holder = keyHolder(this.#state, row, idempotencyKey);
    const { queues, keptFingerprints, shard } = this.#state;
    const appId = queues.of(row).app.id;
    if (holder !== undefined) {
      const refusal = heldKeyRefusal(this.#state, appId, idempotencyKey, name, keptFingerprints.of(row));
      error = withRunIds(shard, refusal?.message ?? '');
    } else if (idempotencyKey !== '') {
      const refusal = freeKeyRefusal(this.#state, appId, idempotencyKey);
      if (refusal !== undefined)
        return { ...values, computed, error: withRunIds(shard, refusal.message), idempotencyKey: '', keyHolder: null };
    }
    const heir = error === '' && holder === undefined ? heirOf(this.#state, row, task, bits, values) : undefined;
    return { ...values, ...defaults, computed, error, idempotencyKey, keyHolder: holder ?? null, heir: heir ?? null };
  }

  /** Returns the worker that it has asked. The workers take turns, but one that has failed to answer comes last. */
  #ask(task: TaskEntry, row: number, inquiry: Inquiry, wanted: number, free: readonly Session[]): Session | undefined {
    const { runs } = this.#state;
    if (free.length === 0) return undefined;
    const number = ++this.#numbers;
    const worker = free[(number + Number(free[number % free.length] === inquiry.asked)) % free.length]!;
    const untilMs = this.#owner.monoMs + answerMs;
    Object.assign(inquiry, { asked: worker, number, untilMs });
    const bits = wanted & functionsOf(worker, task);
    this.#requestsOf(worker).set(number, { inquiry, hash: hashOf(worker, task), bits, untilMs });
    this.#owner.effects.add({
      kind: 'prepare',
      sessionId: worker.info.sessionId,
      number,
      run: runs.id.get(row),
      processor: task.name,
      settings: namesIn(bits),
      arguments: this.#state.argumentsOf(row),
      argumentsAt: inquiry.argumentsAt,
      ...(inquiry.defaults ?? fieldsOfDefaults(defaultsOf(this.#state, row))),
    });
    return worker;
  }

  #hasRoom(worker: Session): boolean {
    const { sessions, monoMs } = this.#owner;
    const requests = this.#requestsOf(worker);
    for (const [number, { untilMs }] of requests) {
      if (untilMs > monoMs) break;
      requests.delete(number);
    }
    return requests.size < requestsMax && sessions.isResponsive(worker, monoMs);
  }

  #requestsOf(worker: Session): Map<number, Request> {
    let requests = this.#requests.get(worker);
    if (requests === undefined) this.#requests.set(worker, (requests = new Map()));
    return requests;
  }
}

const hashOf = ({ info }: Session, { name }: TaskEntry): string => info.tasks?.get(name)?.hash ?? '';

/** The bits of the settings that the worker can be asked for. */
function functionsOf({ info }: Session, { name }: TaskEntry): number {
  const bits = computedBits(info.tasks?.get(name)?.declaration);
  const rules = info.libraryRules ?? 0;
  return (
    bits & ~(rules < replayRulesDefaults ? Bit.idempotencyKey : 0) & ~(rules < replayRulesCancels ? Bit.debounce : 0)
  );
}
