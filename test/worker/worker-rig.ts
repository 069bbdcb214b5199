import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import { type Logger, silentLogger } from '../../src/base/logger.js';
import type { Answer, ClientStream, StreamEvents } from '../../src/net/rpc/caller.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import type { Method } from '../../src/net/wire/methods.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import type { NewRecord } from '../../src/storage/batch/record.js';
import type { OwnerLink, SessionConnection } from '../../src/worker/owner-link.js';
import type { Processor } from '../../src/worker/processors/processor.js';
import { StandInDriver } from '../../src/worker/stand-in-driver.js';
import { ManualClock } from '../support/manual-clock.js';

const place = { appId: 7, shard: 3, jobsTopicId: 2, owner: { host: '127.0.0.1', port: 1 } };

/** The scheduler's side of one session. */
export class FakeSession implements SessionConnection {
  isClosed = false;
  readonly owner: FakeOwner;
  leave: () => void = () => {};
  readonly sent: { name: string; request: unknown }[] = [];
  #events: StreamEvents<unknown> | undefined;
  #onClose: ((error: Error | undefined) => void) | undefined;

  constructor(owner: FakeOwner) {
    this.owner = owner;
  }

  onDrain(callback: () => void): void {
    this.leave = callback;
  }

  onClose(callback: (error: Error | undefined) => void): void {
    this.#onClose = callback;
  }

  flush(): void {}

  close(): void {
    this.isClosed = true;
  }

  call<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn): Promise<Answer<A>> {
    this.sent.push({ name: method.name, request });
    const message = this.owner.answer(method.name, request as Record<string, number>);
    if (message === undefined) return new Promise(() => {});
    if (message instanceof Error) return Promise.reject(message);
    return Promise.resolve({ message: message as A, payload: new Uint8Array(0) });
  }

  send<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn): void {
    // Encode and decode the message, so that it is stored exactly as the owner would receive it.
    const message = method.request.decode(method.request.encode(request).finish());
    this.sent.push({ name: method.name, request: message });
  }

  sendNow<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn): void {
    this.send(method, request);
  }

  open<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    _credit: number,
    events: StreamEvents<A>,
  ): ClientStream {
    this.sent.push({ name: method.name, request });
    this.#events = events as StreamEvents<unknown>;
    return { credit: () => {}, cancel: () => {} };
  }

  push(push: taskd.SessionPush.$Properties): void {
    const bytes = taskd.SessionPush.encode(push).finish();
    this.#events!.push(taskd.SessionPush.decode(bytes), new Uint8Array(0));
    bytes.fill(0xff);
  }

  lose(): void {
    this.#onClose!(new TaskdError(ErrorCode.CONNECTION_LOST, 'cut'));
  }

  named(name: string): unknown[] {
    return this.sent.filter((each) => each.name === name).map((each) => each.request);
  }

  reports(): taskd.RunReport[] {
    return (this.named('worker.reports') as taskd.Reports[]).flatMap((each) => each.reports as taskd.RunReport[]);
  }
}

export class FakeOwner implements OwnerLink {
  /** No transfer ever ends, as if the broker were away. */
  readonly payloads: OwnerLink['payloads'] = { load: () => new Promise(() => {}), store: () => new Promise(() => {}) };
  readonly sessions: FakeSession[] = [];
  readonly appended: NewRecord[] = [];
  epoch = 50;
  kept: number[] = [];
  answersPings = true;
  claimError: Error | undefined;
  storeError: Error | undefined;
  isReachable = true;
  isLogUp = true;
  isClosed = false;

  locate(): Promise<typeof place> {
    return this.isReachable ? Promise.resolve(place) : Promise.reject(new TaskdError(ErrorCode.NOT_SENT, 'no server'));
  }

  dial(): Promise<FakeSession> {
    const session = new FakeSession(this);
    this.sessions.push(session);
    return Promise.resolve(session);
  }

  append(_place: typeof place, records: readonly NewRecord[]): Promise<number> {
    if (!this.isLogUp) return Promise.reject(new TaskdError(ErrorCode.OUTCOME_UNKNOWN, 'the log does not answer'));
    this.appended.push(...records);
    return Promise.resolve(1_000 + this.appended.length);
  }

  /** The shared memory of each session's `LoopSignals`. The test acts as the thread that watches the event loop. */
  readonly watched: SharedArrayBuffer[] = [];
  watches = 0;

  watch(_place: typeof place, _session: object, memory: SharedArrayBuffer): () => void {
    this.watched.push(memory);
    this.watches++;
    return () => void this.watches--;
  }

  close(): Promise<void> {
    this.isClosed = true;
    return Promise.resolve();
  }

  answer(name: string, request: Record<string, number>): unknown {
    if (name === 'worker.storeRunLogs') return this.storeError ?? {};
    if (name === 'worker.claim') {
      const { epoch, kept } = this;
      return this.claimError ?? { epoch, kept, held: [], sessionKey: 1 };
    }
    if (!this.answersPings) return undefined;
    return { epoch: this.epoch, sentMonotonicMs: request.sentMonotonicMs, extraShards: [] };
  }

  get session(): FakeSession {
    return this.sessions.at(-1)!;
  }
}

export interface Rig {
  readonly clock: ManualClock;
  readonly owner: FakeOwner;
  readonly worker: StandInDriver;
}

/** A worker that was not started, and a scheduler that the test controls. */
export function newRig(processors: Record<string, Processor>, slots = 8, logger: Logger = silentLogger): Rig {
  const clock = new ManualClock();
  const owner = new FakeOwner();
  const runtime = { clock, random: new SeededRandom(1), logger } as unknown as Runtime;
  const worker = new StandInDriver(runtime, owner, {
    workerId: 'w1',
    incarnation: 5,
    processors: new Map(Object.entries(processors)),
    slots,
    prefetch: 256,
  });
  return { clock, owner, worker };
}

/** Like `newRig`, but the worker has a session. */
export async function rig(...options: Parameters<typeof newRig>): Promise<Rig> {
  const made = newRig(...options);
  const started = made.worker.start();
  await made.clock.settle();
  await started;
  return made;
}

export function dispatch(token: number, processor = 'work', args: unknown = undefined): taskd.Dispatch.$Properties {
  const bytes = args instanceof Uint8Array ? args : Buffer.from(args === undefined ? '' : JSON.stringify(args));
  return { run: token - 1, token, epoch: 50, attempt: 1, processor, arguments: bytes, dueMs: 12 };
}
