import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesDefaults, replayRulesTasks } from '../../../../../../src/model/replay-rules.js';
import { signalKeyMs, statusBytesMax } from '../../../../../../src/model/steps.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { type Lease, result, StepShard, sleep, waitFor } from './step-shard.js';

const { RecordType } = taskd;
const start = { processor: 'p', idempotencyMs: 0 };

class Mailbox extends StepShard {
  readonly sessions: number[] = [];

  static open(rules?: number): Mailbox {
    const h = new Mailbox();
    h.acquire('me', rules);
    h.sessions.push(h.worker());
    return h;
  }

  send(name: string, fields: taskd.IRunSignal): number {
    return this.client({ type: RecordType.RUN_SIGNAL, value: taskd.RunSignal.encode({ name, ...fields }).finish() });
  }

  /** Sends a signal that starts its run if the key is free. */
  start(name: string, fields: taskd.IRunSignal = {}): number {
    return this.send(name, { appId, runKey: 'k', start, ...fields });
  }

  begin(): Lease {
    this.client(encode.submit({}));
    return this.dispatch();
  }

  /** For each closed wait: its place among `waits`, and the offset of its signal or 'due'. */
  closings(run: number): (number | string)[][] {
    const { entries } = this.core.views.journal(run, 0, 100)!;
    const waits = entries.filter(({ closes }) => closes < 0).map(({ at }) => at);
    const signals = new Set(
      this.log.flatMap(({ records }) =>
        records.filter(({ type }) => type === RecordType.RUN_SIGNAL).map(({ offset }) => offset),
      ),
    );
    return entries
      .filter(({ closes }) => closes >= 0)
      .map(({ at, closes }) => [waits.indexOf(closes), signals.has(at) ? at : 'due']);
  }

  inbox(run: number): number[] {
    return this.core.views.journal(run, 0, 0)!.inbox.map(({ at }) => at);
  }

  end({ sessionId, run, token }: Lease, fields: taskd.IRunReport = {}): void {
    this.report(sessionId, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...fields });
  }

  restart(lease: Lease, fields: taskd.IRunReport = {}): void {
    this.end(lease, { outcome: Outcome.OUTCOME_RESTARTED, ...fields });
  }

  get warnings(): string[] {
    return this.take('warning').map(({ text }) => text);
  }
}

t.test('waits that begin together get their signals in the order of arrival', async (t) => {
  for (const [rules, order] of [
    [undefined, [1, 0]],
    [replayRulesTasks, [0, 1]],
  ] as const) {
    const h = Mailbox.open(rules);
    const lease = h.begin();
    const sent = ['rejected', 'approved'].map((name) => h.send(name, { run: lease.run })).reverse();
    h.store(lease, [waitFor('approved'), waitFor('rejected')]);
    t.same(
      h.closings(lease.run),
      order.map((wait) => [wait, sent[wait]]),
      `rules ${rules}`,
    );
  }
});

t.test('a wait for several names takes the oldest signal, and no other', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  const [other, add, checkout] = ['other', 'add', 'checkout'].map((name) => h.send(name, { run: lease.run }));
  h.store(lease, [waitFor('1', { signalNames: ['checkout', 'add'] })]);
  t.same([h.closings(lease.run), h.inbox(lease.run)], [[[0, add]], [other, checkout]]);
  t.equal(h.core.views.journal(lease.run, 1, 1)!.entries[0]!.sentMs, h.wallMs);
});

t.test('a timeout loses to a signal in the inbox, even if a clock that was ahead has stored it', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  h.aheadMs += 60_000;
  const signal = h.send('add', { run: lease.run });
  h.aheadMs -= 60_000;
  h.store(lease, [waitFor('add', { delayMs: 200 })]);
  t.same(h.closings(lease.run), [[0, signal]]);
});

t.test('a wait until a time takes what arrived before then, however late it begins', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  const untilMs = h.wallMs + 1_000;
  const early = h.send('bid', { run: lease.run });
  h.pass(1_000, h.sessions);
  const late = h.send('bid', { run: lease.run });
  for (const name of '12') h.store(lease, [waitFor(name, { signalName: 'bid', untilMs })]);
  t.same(
    [h.closings(lease.run), h.inbox(lease.run)],
    [
      [
        [0, early],
        [1, 'due'],
      ],
      [late],
    ],
  );
  h.store(lease, [waitFor('3', { signalName: 'bid', delayMs: 0 })]);
  t.same(h.closings(lease.run).at(-1), [2, late], 'a timeout of 0 takes what is there');
});

t.test('while no owner decides, a signal and a timer keep the order of their times', async (t) => {
  for (const [afterMs, expected] of [
    [999, 'signal'],
    [1_001, 'timer'],
  ] as const) {
    const h = Mailbox.open();
    const lease = h.begin();
    h.suspend(lease, [waitFor('paid'), sleep('give up', 1_000)]);
    h.nowMs += afterMs;
    const value = taskd.RunSignal.encode({ run: lease.run, name: 'paid' }).finish();
    h.append([{ type: RecordType.RUN_SIGNAL, value }], BatchClass.CLIENT);
    t.equal(h.closings(lease.run)[0]![1] === 'due' ? 'timer' : 'signal', expected);
  }
});

t.test('timers that are due together after an outage close in the order of their times', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  h.suspend(lease, [sleep('c', 3_000), waitFor('b', { untilMs: h.wallMs + 2_000 }), sleep('a', 1_000)]);
  h.nowMs += 60_000;
  const next = h.successor();
  next.settle();
  const { entries } = next.core.views.journal(lease.run, 0, 100)!;
  t.same(
    entries.slice(3).map(({ closes }) => closes),
    [2, 1, 0].map((i) => entries[i]!.at),
  );
});

t.test('unread signals that can start a run start the next one, and the others are counted', async (t) => {
  const h = Mailbox.open();
  const run = h.start('m');
  const lease = h.dispatch();
  h.store(lease, [waitFor('m'), waitFor('x')]);
  const plain = h.send('m', { run });
  const unseen = h.start('x', { start: { ...start, arguments: Buffer.from('7') } });
  const later = h.start('m');
  h.end(lease, { signalsRead: { knownEntries: 3 } });
  const next = h.dispatch();
  t.not(next.run, run);
  t.same([h.inbox(next.run), next.argumentsAt], [[unseen, later], unseen]);
  t.same([h.inbox(run), h.core.views.run(run)!.unreadSignals], [[plain], 1]);
  t.match(h.warnings, [/without reading 1 signal: "m"/]);
  t.equal(h.core.views.runWithKey(appId, 'k'), next.run);

  h.end(next);
  t.same(
    [h.take('dispatch'), h.core.views.run(next.run)!.unreadSignals],
    [[], 2],
    'a run that has read none passes none on',
  );
});

t.test('a signal that has lost its race is counted, and so is one whose key is still held', async (t) => {
  const h = Mailbox.open();
  const held = { start: { ...start, idempotencyMs: 60_000 } };
  const run = h.start('rejected', held);
  for (const name of ['approved', 'late']) h.start(name, held);
  const lease = h.dispatch();
  const { ids, length } = h.store(lease, [waitFor('approved'), waitFor('rejected')]);
  h.end(lease, { signalsRead: { knownEntries: length!, lostWaits: [ids![0]!] } });
  t.equal(h.core.views.run(run)!.unreadSignals, 2);
  t.match(h.warnings, [/2 signals: "approved", "late"/]);
  t.match(h.core.views.verdict(h.start('again', held)), {
    code: ErrorCode.CONFLICT,
    message: /still has the idempotency key/,
  });
});

t.test('a signal that wakes a run is counted if a final cancel comes before any worker', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  h.suspend(lease, [waitFor('m')]);
  h.core.draining(lease.sessionId);
  h.send('m', { run: lease.run });
  h.client(encode.cancel(lease.run));
  h.client({ type: RecordType.RUN_CANCEL, value: taskd.RunCancel.encode({ run: lease.run, force: true }).finish() });
  t.match(h.core.views.run(lease.run), { state: RunState.CANCELLED, unreadSignals: 1 });
});

t.test('a restart keeps the id, the key, the inbox and the status, and nothing else', async (t) => {
  const h = Mailbox.open();
  const run = h.start('m');
  const lease = h.dispatch();
  const { ids } = h.store(lease, [waitFor('m'), result('status', { isStatus: true }), waitFor('x'), sleep('s', 5)]);
  const sent = ['m', 'x'].map((name) => h.start(name));
  const at = h.nextOffset;
  h.restart(lease, { signalsRead: { knownEntries: 100, lostWaits: [ids![2]!] } });
  const again = h.dispatch();
  t.match(again, { run, attempt: 1, argumentsAt: at, journal: { length: 0, originRun: at } });
  t.same(h.inbox(run), sent);
  t.match(h.core.views.run(run), { statusAt: ids![1], restarts: 1, unreadSignals: 0, idempotencyKey: 'k' });
  t.match(h.successor().core.views.run(run), { statusAt: ids![1], restarts: 1 });
  t.ok(h.core.checkpoints.needed([]).includes(ids![1]!));
  h.restart(lease);
  t.equal(h.core.views.run(run)!.restarts, 1, 'a repeated report is void');

  h.client(encode.cancel(run));
  h.restart(again);
  t.same([h.state(run), h.core.views.run(run)!.restarts], [RunState.CANCELLING, 1], 'a cancel prevents its restart');
});

t.test('a run that is cancelled between its restart and its next step gets to undo its work', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  h.store(lease, [result('book')]);
  h.core.draining(lease.sessionId);
  h.restart(lease);
  h.client(encode.cancel(lease.run));
  t.equal(h.state(lease.run), RunState.CANCELLING);
});

t.test('a dead letter keeps a signal for its replay, but refuses an ask', async (t) => {
  const h = Mailbox.open();
  const lease = h.begin();
  h.store(lease, [result('book')]);
  const { run, token } = lease;
  h.report(lease.sessionId, { run, token, outcome: taskd.Outcome.OUTCOME_FAILED, nonRetryable: true });
  const [plain, ask] = [h.send('m', { run }), h.send('m', { run, wantsReply: true })];
  t.match(h.core.views.verdict(ask), { message: /dead letter.*replay/ });
  t.same(h.inbox(run), [plain]);
});

t.test("a signal's key and its reply hold for a day across restarts, next runs and owners", async (t) => {
  const h = Mailbox.open();
  const ask = (idempotencyKey: string): number => h.start('m', { idempotencyKey, wantsReply: true });
  const [first, second, third] = ['1', '2', '3'].map(ask) as [number, number, number];
  const lease = h.dispatch();
  const [wait] = h.store(lease, [waitFor('m')]).ids!;
  const [replyAt] = h.store(lease, [result('reply', { repliesTo: wait! }), waitFor('m #2', { signalName: 'm' })]).ids!;
  h.restart(lease);
  t.match(h.core.views.signal(second), { isOpen: false, receipt: { replyAt: null } }, 'read, and never answered');
  h.end(h.dispatch());
  const next = h.dispatch();
  t.match(h.core.views.signal(third), { isOpen: true, receipt: { run: next.run } }, 'it has followed its signal');
  t.match(h.core.views.signal(ask('1')), { isDuplicate: true, run: first, receipt: { replyAt } });
  t.same(h.inbox(next.run), [third]);
  t.match(h.successor().core.views.signal(first), { receipt: { replyAt } });

  h.client({
    type: RecordType.RUN_ERASE,
    value: taskd.RunErase.encode({ appId, runs: [first], force: true }).finish(),
  });
  t.match(
    h.core.views.signal(ask('1')),
    { isDuplicate: true, receipt: { replyAt: null } },
    'an erasure drops the reply',
  );
  h.nowMs += signalKeyMs;
  t.match(h.core.views.signal(ask('1')), { isDuplicate: false });
});

t.test('a run that was submitted anew gets its own signals', async (t) => {
  const h = Mailbox.open();
  for (let i = 0; i < 2; i++) {
    const run = h.client(encode.submit({ idempotencyKey: 'k' }));
    h.send('paid', { appId, runKey: 'k', idempotencyKey: 'paid' });
    t.equal(h.inbox(run).length, 1);
    h.end(h.dispatch());
  }
});

t.test('bad input is refused, and names its remedy', async (t) => {
  const h = Mailbox.open();
  const verdict = (fields: taskd.IRunSignal) => h.core.views.verdict(h.start('m', fields));
  t.match(verdict({ start: null }), { code: ErrorCode.NOT_FOUND, message: /key "k": check the key/ });
  t.match(verdict({ runKey: '' }), { code: ErrorCode.INVALID });
  t.match(verdict({ start: { ...start, debounce: { key: 'd' } } }), { message: /can't be debounced/ });
  t.match(verdict({ start: { processor: '' } }), { code: ErrorCode.INVALID, message: /processor/ });
  const lease = h.begin();
  const status = result('status', { isStatus: true, value: new Uint8Array(statusBytesMax + 1) });
  t.match(h.store(lease, [status]), { code: ErrorCode.TOO_LARGE, message: /status can have at most 65536 bytes/ });
});

t.test("a removed app's receipts go, except under earlier rules", async (t) => {
  for (const rules of [undefined, replayRulesDefaults - 1]) {
    const h = Mailbox.open(rules);
    const { run } = h.begin();
    const sent = [h.send('a', { run, idempotencyKey: 'once' }), h.send('b', { run, wantsReply: true })];
    const other = h.start('a', { appId: appId + 1, idempotencyKey: 'once' });
    h.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
    for (const { views } of [h.core, h.replica()]) {
      const kept = [...sent, other].map((at) => views.signal(at)!.receipt !== undefined);
      t.same(kept, [rules !== undefined, rules !== undefined, true], `rules ${rules}`);
    }
  }
});
