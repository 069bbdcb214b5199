/** Answers the owner's requests for the settings that a task computes. See proto/preparations.proto. */

import { ErrorCode, isTaskdError } from '../base/errors.js';
import { checkedDebounceKey } from '../model/debounce.js';
import { checkedIdempotencyKey } from '../model/job-definition.js';
import type { Computable } from '../model/lack-labels.js';
import { runPolicyOf } from '../model/policy.js';
import { defaultsBytesMax } from '../model/steps.js';
import { attached } from '../model/values/detached.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { answerPreparations } from '../net/wire/methods.js';
import type { Clock } from '../runtime/clock.js';
import type { PayloadStore } from './attempts/attempt-artifacts.js';
import { errorTextMax } from './attempts/run-error.js';
import type { SessionConnection } from './owner-link.js';

/** An answer has at most about 32 KB, so this many fit into a frame. */
const answersMax = 16;
const failureLengthMax = 1_000;
/** Maximum time spent on answers before yielding to the event loop. */
const turnMs = 10;
/** Each may be large, so only this many arguments are loaded at a time. */
const loadsMax = 4;

/** Here and in `Asked`, `defaults` may have any size. */
export type Prepared = Omit<taskd.PreparationAnswer.$Properties, 'number' | 'problem'>;

export type Asked = Pick<taskd.Preparation, 'processor' | 'arguments' | 'settings'> &
  Pick<taskd.Preparation.$Properties, 'defaults'>;

/** Returns the field of an answer for what a task's function has returned. Throws INVALID for an invalid value. */
export function preparedValue(setting: Computable, value: unknown): Prepared {
  if (setting === 'debounce') return { debounce: checkedDebounceKey(value) };
  const given = { [setting]: value };
  if (setting === 'idempotencyKey') return { idempotencyKey: checkedIdempotencyKey(given) };
  return { [setting]: runPolicyOf(given, 'run')?.[setting] };
}

/** Never throws or rejects. `signal` is aborted when the answer is no longer needed. */
export type Prepare = (asked: Asked, signal: AbortSignal) => Prepared | Promise<Prepared>;

/** What ends with a session. */
interface Work {
  /** One for each call of `Prepare` that has not settled. A shared signal would get too many listeners. */
  readonly calls: Set<AbortController>;
  readonly inline: taskd.Preparation[];
  readonly large: taskd.Preparation[];
  readonly answers: taskd.PreparationAnswer.$Properties[];
  loads: number;
}

export class Preparer {
  readonly #clock: Clock;
  readonly #prepare: Prepare;
  readonly #payloads: PayloadStore;
  readonly #wake: () => void;
  #work: Work | undefined;

  /** `wake` asks for a call of `flush`. */
  constructor(clock: Clock, prepare: Prepare | undefined, payloads: PayloadStore, wake: () => void) {
    this.#clock = clock;
    this.#prepare = prepare ?? (() => ({ refusal: "the worker can't compute the settings of its task" }));
    this.#payloads = payloads;
    this.#wake = wake;
  }

  asked(requests: readonly taskd.Preparation[]): void {
    const work = (this.#work ??= { calls: new Set(), inline: [], large: [], answers: [], loads: 0 });
    for (const request of requests) {
      // The arguments point into a reused receive buffer.
      request.arguments = new Uint8Array(attached(request.arguments, request.trailer));
      request.defaults = new Uint8Array(request.defaults);
      (request.argumentsArtifact || request.defaultsArtifact ? work.large : work.inline).push(request);
    }
  }

  sessionEnded(): void {
    for (const call of this.#work?.calls ?? []) call.abort();
    this.#work = undefined;
  }

  /** Works on the requests, and sends the answers that are ready. */
  flush(connection: SessionConnection, shard: number): void {
    const work = this.#work;
    if (work === undefined) return;
    const { inline, large, answers } = work;
    while (large.length > 0 && work.loads < loadsMax) void this.#loadAndAnswer(work, large.shift()!);
    const untilMs = inline.length === 0 ? 0 : this.#clock.monotonicMs() + turnMs;
    while (inline.length > 0 && this.#clock.monotonicMs() < untilMs) {
      const request = inline.shift()!;
      const { number } = request;
      const prepared = this.#call(work, request);
      if (prepared instanceof Promise) void prepared.then((later) => this.#answer(work, number, later));
      else this.#answer(work, number, prepared);
    }
    while (answers.length > 0) connection.send(answerPreparations, { shard, answers: answers.splice(0, answersMax) });
  }

  #call({ calls }: Work, asked: Asked): Prepared | Promise<Prepared> {
    const call = new AbortController();
    const prepared = this.#prepare(asked, call.signal);
    if (!(prepared instanceof Promise)) return prepared;
    calls.add(call);
    return prepared.finally(() => calls.delete(call));
  }

  async #loadAndAnswer(work: Work, request: taskd.Preparation): Promise<void> {
    work.loads++;
    const prepared = await this.#loaded(request).then(
      (asked) => (work === this.#work ? this.#call(work, asked) : { isReturned: true }),
      (error: unknown) => failedTransfer(error, "the arguments can't be read"),
    );
    work.loads--;
    this.#answer(work, request.number, prepared);
  }

  async #loaded(request: taskd.Preparation): Promise<Asked> {
    const { processor, settings, argumentsArtifact, defaultsArtifact } = request;
    let { arguments: args, defaults } = request;
    // Beside an artifact, the field has its trailer.
    if (argumentsArtifact !== '') args = attached(await this.#payloads.load(argumentsArtifact), args);
    if (defaultsArtifact !== '') defaults = await this.#payloads.load(defaultsArtifact);
    return { processor, settings, arguments: args, defaults };
  }

  #answer(work: Work, number: number, prepared: Prepared): void {
    if ((prepared.defaults?.length ?? 0) > defaultsBytesMax) {
      void this.#payloads
        .store(prepared.defaults!)
        .then(
          (defaultsArtifact) => ({ ...prepared, defaults: null, defaultsArtifact }),
          (error: unknown) => failedTransfer(error, "the defaults of the arguments can't be stored"),
        )
        .then((small) => this.#answer(work, number, small));
      return;
    }
    const refusal = prepared.refusal?.slice(0, errorTextMax) ?? null;
    const failures =
      prepared.failures?.map((each) => ({ ...each, error: each.error!.slice(0, failureLengthMax) })) ?? null;
    work.answers.push({ ...prepared, number, refusal, failures });
    this.#wake();
  }
}

/** Another worker may have a higher limit for the size. An outage of the artifact server ends by itself. */
function failedTransfer(error: unknown, problem: string): Prepared {
  if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.INVALID, ErrorCode.TOO_LARGE)) return { isReturned: true };
  return { refusal: `${problem}: ${error.message}` };
}
