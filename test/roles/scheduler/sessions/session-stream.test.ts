import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import type { Peer, ServerCall, ServerStream } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { SessionStream } from '../../../../src/roles/scheduler/sessions/session-stream.js';
import t from '../../../support/tap.js';

type Push = taskd.SessionPush.$Properties;

/** A stream whose credit the test controls. Each push goes through the codec. */
class FakeStream implements ServerStream<Push> {
  readonly peer = { id: 1 } as Peer;
  credit = 100;
  isOpen = true;
  readonly pushed: taskd.SessionPush[] = [];
  readonly sizes: number[] = [];
  /** Number of pushes that were sent before the end of the turn. */
  flushed = 0;
  #onWritable: (() => void) | undefined;

  push(message: Push): boolean {
    if (this.credit === 0 || !this.isOpen) return false;
    this.credit--;
    const bytes = taskd.SessionPush.encode(message).finish();
    this.sizes.push(bytes.length);
    this.pushed.push(taskd.SessionPush.decode(bytes));
    return true;
  }

  flush(): void {
    this.flushed = this.pushed.length;
  }

  onWritable(callback: () => void): void {
    this.#onWritable = callback;
  }

  onClose(): void {}

  end(): void {
    this.isOpen = false;
  }

  grant(pushes: number): void {
    this.credit += pushes;
    const callback = this.#onWritable;
    this.#onWritable = undefined;
    callback?.();
  }

  tokens(): number[] {
    return this.pushed.flatMap((push) => push.dispatches.map((dispatch) => dispatch.token!));
  }
}

function give(session: SessionStream, token: number, argumentBytes = 0): void {
  const effect = { run: token, token, epoch: 1, attempt: 1, processor: 'p', job: '', dueMs: 0, timeoutMs: 0 };
  session.dispatch({ ...effect, number: token, guarded: false, arguments: new Uint8Array(argumentBytes) });
}

function call<A>(): ServerCall<A> & { replies: A[]; failures: unknown[] } {
  const replies: A[] = [];
  const failures: unknown[] = [];
  return {
    replies,
    failures,
    reply: (message: A) => void replies.push(message),
    fail: (error: unknown) => void failures.push(error),
  } as never;
}

const lastRead = { offset: 0, appendMs: 0 };

t.test('all messages of a turn are sent in one push', async (t) => {
  const stream = new FakeStream();
  const session = new SessionStream(1, 77, stream, lastRead, () => []);
  for (let token = 1; token <= 50; token++) give(session, token);
  session.cancel(99);
  session.acknowledge(7, 400);
  session.acknowledge(8, 300);
  session.flush();
  session.flush();
  t.equal(stream.pushed.length, 1);
  t.match(stream.pushed[0], { cancels: [99], acknowledged: [7, 8], acknowledgedOffset: 400 });
  t.equal(stream.tokens().length, 50);
});

t.test('large arguments are split over several small frames, in order', async (t) => {
  const stream = new FakeStream();
  const session = new SessionStream(1, 77, stream, lastRead, () => []);
  for (let token = 1; token <= 40; token++) give(session, token, 65_536);
  session.flush();
  t.same(
    stream.tokens(),
    Array.from({ length: 40 }, (_, i) => i + 1),
  );
  t.ok(Math.max(...stream.sizes) < 512 * 1_024, `the largest frame has ${Math.max(...stream.sizes)} bytes`);
});

t.test('a cancel is never sent before the dispatch of its lease', async (t) => {
  const stream = new FakeStream();
  stream.credit = 0;
  const session = new SessionStream(1, 77, stream, lastRead, () => []);
  for (let token = 1; token <= 20; token++) give(session, token, 65_536);
  session.flush();
  session.cancel(20);
  session.acknowledge(7, 400);
  stream.grant(100);
  t.ok(stream.pushed.length > 1);
  const at = stream.pushed.findIndex((push) => push.cancels.includes(20));
  t.equal(at, stream.pushed.length - 1);
  t.equal(stream.pushed.flatMap((push) => push.cancels).length, 1);
  t.same(stream.pushed[0]!.acknowledged, [7], 'acknowledgements do not wait');
});

t.test('waiting calls fail when the session is closed', async (t) => {
  const session = new SessionStream(1, 77, new FakeStream(), lastRead, () => []);
  const [ping, claim] = [call<never>(), call<never>()];
  session.awaitPong(10, ping as never);
  session.awaitClaim(claim as never);
  session.closed();
  t.match([ping.failures, claim.failures], [[{ code: ErrorCode.CANCELLED }], [{ code: ErrorCode.CANCELLED }]]);
});

t.test('without credit, messages wait until the worker grants some', async (t) => {
  const stream = new FakeStream();
  stream.credit = 0;
  const session = new SessionStream(1, 77, stream, lastRead, () => []);
  give(session, 1);
  session.flush();
  give(session, 2);
  session.flush();
  t.equal(stream.pushed.length, 0);
  stream.grant(1);
  t.same(stream.tokens(), [1, 2]);
  give(session, 3);
  session.flush();
  stream.grant(5);
  t.same(stream.tokens(), [1, 2, 3]);
});

t.test('pings and claims get one answer, and fail when the session ends', async (t) => {
  const session = new SessionStream(1, 77, new FakeStream(), lastRead, () => []);
  const [one, two, three] = [call<never>(), call<never>(), call<never>()];
  t.ok(session.awaitPong(10, one as never));
  t.ok(session.awaitPong(20, two as never));
  session.pong(10, 5);
  session.pong(10, 5);
  session.pong(99, 5);
  t.same(one.replies, [{ epoch: 5, sentMonotonicMs: 10, extraShards: [] }]);
  session.awaitClaim(three as never);
  session.end(new TaskdError(ErrorCode.NOT_OWNER, 'gone'));
  t.match(two.failures, [{ code: ErrorCode.NOT_OWNER }]);
  t.match(three.failures, [{ code: ErrorCode.NOT_OWNER }]);
  const many = Array.from({ length: 17 }, () => call<never>());
  const other = new SessionStream(2, 78, new FakeStream(), lastRead, () => []);
  const accepted = many.map((each, i) => other.awaitPong(i, each as never));
  t.same(accepted.indexOf(false), 16);
  t.match(many[16]!.failures, [{ code: ErrorCode.BUSY }]);
});

t.test('the last push of a session has notOwner set', async (t) => {
  const stream = new FakeStream();
  const session = new SessionStream(1, 77, stream, lastRead, () => []);
  session.acknowledge(4, 4);
  session.end(new TaskdError(ErrorCode.NOT_OWNER, 'gone'));
  session.end(new TaskdError(ErrorCode.NOT_OWNER, 'gone'));
  t.match(stream.pushed, [{ acknowledged: [4] }, { notOwner: true }]);
  t.notOk(stream.isOpen);
});

t.test('a dispatch is sent at once; an acknowledgement waits for the end of the turn', async (t) => {
  const stream = new FakeStream();
  const session = new SessionStream(1, 1, stream, lastRead, () => []);
  session.acknowledge(1, 5);
  session.flush();
  t.same([stream.pushed.length, stream.flushed], [1, 0]);
  give(session, 2);
  session.flush();
  t.same([stream.pushed.length, stream.flushed], [2, 2]);
});

t.test('long names count towards the size of a frame', async (t) => {
  const stream = new FakeStream();
  const session = new SessionStream(1, 1, stream, lastRead, () => []);
  const texts = { processor: 'p'.repeat(128), traceparent: 't'.repeat(55), argumentsArtifact: 'a'.repeat(71) };
  for (let token = 1; token <= 4_096; token++) session.dispatch({ run: token, token, ...texts });
  session.flush();
  t.equal(stream.tokens().length, 4_096);
  t.ok(Math.max(...stream.sizes) <= 256 * 1_024);
});
