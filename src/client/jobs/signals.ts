/** The parts that send signals and wait for replies, and the `ask` that joins them. */

import { abortable, checkSignal } from '../../base/abortable.js';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { inMs } from '../../base/time-options.js';
import { type DeclaredTask, formatOf } from '../../model/declared-task.js';
import type { Submission } from '../../model/job-definition.js';
import { decodePayload, type Payload } from '../../model/payload.js';
import { failAfter } from '../../runtime/waiting.js';
import { AskRejected, rejectionOf } from './ask-rejected.js';
import { Replies } from './replies.js';
import type { RunSources } from './run-lookup.js';
import { formatOfId } from './run-lookup.js';
import type { ShardLog } from './shard-log.js';
import {
  type KeyedRun,
  type ReplyOptions,
  type SignalMessage,
  type SignalOptions,
  signalMessage,
} from './signal-message.js';
import { type AcceptedSignal, SignalSender } from './signal-sender.js';

/** @internal */
export class Signals {
  readonly sender: SignalSender;
  readonly replies: Replies;
  readonly #sources: RunSources;

  constructor(sources: RunSources, log: ShardLog) {
    this.#sources = sources;
    this.sender = new SignalSender(sources, log);
    this.replies = new Replies(sources);
  }

  /** See `signalMessage`. */
  message(target: string | KeyedRun, name: string, value: Payload, options: SignalOptions<Submission>): SignalMessage {
    return signalMessage(this.#sources, target, name, value, options);
  }

  /** Sends the signal from `make`, and resolves with the decoded reply. */
  async ask(
    make: () => SignalMessage | Promise<SignalMessage>,
    options: ReplyOptions,
    task?: DeclaredTask,
  ): Promise<unknown> {
    const { timeoutMs = Number.POSITIVE_INFINITY, signal } = inMs(options);
    if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)) {
      throw invalid(
        `timeoutMs is ${shown(timeoutMs)}: give a number of milliseconds from 0, or leave it out for no limit`,
      );
    }
    checkSignal(signal);
    const { clock } = this.#sources;
    const over = new AbortController();
    let accepted: AcceptedSignal | undefined;
    const ask = async (): Promise<unknown> => {
      const isRoutine = task !== undefined;
      accepted = await this.sender.deliver(make(), { isRoutine, wantsReply: true, patientUntil: over.signal });
      const reply = (await this.replies.wait(accepted.ticket, Number.POSITIVE_INFINITY, over.signal, true))!;
      const { bytes } = await this.replies.load(reply);
      if (reply.step.isBytes) return Buffer.from(bytes);
      const format =
        task === undefined ? await formatOfId(this.#sources, reply.id) : formatOf(task, this.#sources.format);
      if (reply.step.isRejection) throw new AskRejected(reply.id, rejectionOf(reply.step, format));
      return decodePayload(bytes, `the contents of the reply of run ${reply.id}`, format);
    };
    const late = (): TaskdError => {
      const problem = accepted
        ? `run ${accepted.id} has got the signal, but no reply had come after ${timeoutMs} ms`
        : `the signal may be stored, but no scheduler had confirmed it after ${timeoutMs} ms`;
      const remedy = 'to wait again without a second signal, give each of these calls the same idempotencyKey';
      return new TaskdError(ErrorCode.DEADLINE, `${problem}: ${remedy}`);
    };
    try {
      return await abortable(signal, () =>
        timeoutMs === Number.POSITIVE_INFINITY ? ask() : failAfter(clock, timeoutMs, ask(), late),
      );
    } finally {
      over.abort();
    }
  }
}
