/** Waits for the replies to accepted signals. */

import { ErrorCode, invalid, mayRepeat, TaskdError } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { shown } from '../../base/options.js';
import { dataReplaced } from '../../link/log-mark.js';
import { callDeadlineMs, restartMsMin, type Stored } from '../../link/schedulers.js';
import { formatRunId } from '../../model/run-id.js';
import { attached } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { awaitSignal, checkShardMarks } from '../../net/wire/methods.js';
import { elapse } from '../../runtime/waiting.js';
import { Wait } from '../waits/waits.js';
import type { RunSources } from './run-lookup.js';

/** How much longer than its wait a poll may take. */
const answerMs = 5_000;
const pauseMs = 300;

/** Says where to ask for a reply. @internal */
export interface ReplyTicket {
  readonly shard: number;
  readonly jobsTopicId: number;
  /** The offset of the signal, or of the first one with its idempotency key. */
  readonly at: number;
  /** The sender's own record. While the log has it, `at` has not been given to another signal. */
  readonly stored: Stored;
}

/** @internal */
export interface Reply {
  /** The run that has replied. */
  readonly id: string;
  readonly app: string;
  readonly step: taskd.Step;
}

/** @internal */
export function formatTicket({ shard, jobsTopicId, at, stored }: ReplyTicket): string {
  return [shard, jobsTopicId, at, stored.offset, stored.appendTimestampMs].join('-');
}

/** @internal */
export function parseTicket(text: string): ReplyTicket {
  const numbers = /^(\d{1,9})-(\d{1,10})-(\d{1,16})-(\d{1,16})-(\d{1,16})$/.exec(text)?.slice(1).map(Number);
  if (!numbers?.every(Number.isSafeInteger)) {
    throw invalid(`the ticket is ${shown(text)}: give the "ticket" from the answer to an ask`);
  }
  const [shard, jobsTopicId, at, offset, appendTimestampMs] = numbers as [number, number, number, number, number];
  return { shard, jobsTopicId, at, stored: { offset, appendTimestampMs } };
}

/** @internal */
export class Replies {
  readonly #sources: RunSources;

  constructor(sources: RunSources) {
    this.#sources = sources;
  }

  /**
   * Waits through outages, and resolves with undefined after `waitMs`. Rejects with CONFLICT once no reply can come.
   * `isFresh` says that the ticket's record was confirmed a moment ago.
   */
  async wait(ticket: ReplyTicket, waitMs: number, signal: AbortSignal, isFresh: boolean): Promise<Reply | undefined> {
    const { clock } = this.#sources;
    const beganMs = clock.monotonicMs();
    const leftMs = (): number => Math.max(0, Math.ceil(beganMs + waitMs - clock.monotonicMs()));
    const checkLog = async (): Promise<void> => {
      if (!isFresh || clock.monotonicMs() - beganMs >= restartMsMin) await this.#checkLog(ticket, signal);
    };
    const wait = new Wait(this.#sources.waits, ticket.shard);
    do {
      try {
        const polled = this.#poll(wait, ticket, leftMs(), signal);
        await polled.then(checkLog, (error: unknown) => (mayRepeat(error) ? undefined : checkLog()));
        const { run, app, reply } = await polled;
        if (reply != null) return { id: formatRunId(ticket.shard, run), app, step: reply as taskd.Step };
      } catch (error) {
        if (signal.aborted) throw signal.reason;
        if (!mayRepeat(error) || lacksRoute(error)) throw error;
        await elapse(clock, Math.min(pauseMs, leftMs()), signal);
      }
    } while (leftMs() > 0);
    return undefined;
  }

  /** Loads the value of a reply, as `LargePayloads.load` does. Rejects with NOT_FOUND if its artifact is gone. */
  async load({ id, app, step }: Reply): Promise<{ bytes: Uint8Array; fullBytes?: number }> {
    const { payloads } = this.#sources;
    const { value, valueArtifact, trailer } = step;
    if (valueArtifact === '') return { bytes: new Uint8Array(attached(value, trailer)) };
    const loaded = await payloads.load(app, valueArtifact, undefined, payloads.runsThrough.result);
    if (loaded !== undefined) return { ...loaded, bytes: attached(loaded.bytes, trailer) };
    const message = `the reply of run ${id} is no longer stored: the artifact ${valueArtifact} has expired or is damaged`;
    throw new TaskdError(ErrorCode.NOT_FOUND, message);
  }

  async #poll(
    wait: Wait,
    { shard, jobsTopicId, at }: ReplyTicket,
    limitMs: number,
    signal: AbortSignal,
  ): Promise<taskd.AwaitSignalResponse> {
    const reply = { shard, jobsTopicId, atLeast: at, wait: true, takesRejection: true };
    const ask = (pollMs: number): Promise<taskd.AwaitSignalResponse> => {
      const tryMs = pollMs + answerMs;
      const request = { ...reply, waitMs: Math.ceil(pollMs) };
      return this.#sources.schedulers.ask(shard, awaitSignal, request, tryMs, { tryMs, signal });
    };
    const decode = (answer: Uint8Array): taskd.AwaitSignalResponse => taskd.AwaitSignalResponse.decode(answer);
    const poll = { request: { jobsTopicId, reply }, decode, ask };
    const answer = limitMs === 0 ? undefined : await wait.poll(poll, limitMs, signal).finally(() => wait.end());
    // However short the wait was, the caller gets a reply that exists.
    return answer ?? ask(0);
  }

  /** Rejects with DATA_REPLACED if a restore has lost the signal. An answer would then be about another record. */
  async #checkLog({ shard, jobsTopicId: topicId, stored }: ReplyTicket, signal: AbortSignal): Promise<void> {
    const marks = [{ topicId, partition: shard, offset: stored.offset, appendMs: stored.appendTimestampMs }];
    const answer = await this.#sources.schedulers.ask(shard, checkShardMarks, { marks }, callDeadlineMs, { signal });
    if (answer.replaced) throw dataReplaced();
  }
}
