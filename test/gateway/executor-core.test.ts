import { defaultWaits, ExecutorCore, lingerMsMax, type Outcome, poolStart } from '../../src/gateway/executor-core.js';
import t from '../support/tap.js';

const { probeMs, callbackMs, silentMs } = defaultWaits;

/** A core whose attempt "a" has the job id 7 and has sent `/run`. */
function sending(): ExecutorCore<string> {
  const core = new ExecutorCore<string>(defaultWaits);
  core.reserve('a', 'mail', '7');
  core.sending('a');
  return core;
}

function kinds(core: ExecutorCore<string>, nowMs: number, isHeld = true): string[] {
  return core.next(nowMs, () => isHeld).flatMap(({ kind }) => (kind === 'beat' ? [] : kind));
}

/** Answers each beat and probe. Returns when the attempt was lost, or undefined if it wasn't within an hour. */
function lostAt(core: ExecutorCore<string>, beat: Outcome, idleBeat: Outcome, stepMs = 1_000): number | undefined {
  for (let nowMs = 0; nowMs < 3_600_000; nowMs += stepMs) {
    for (const effect of core.next(nowMs, () => true)) {
      if (effect.kind === 'lost') return nowMs;
      if (effect.kind === 'beat') core.beaten(beat);
      else core.probed(effect.key, idleBeat, nowMs);
    }
  }
  return undefined;
}

t.test('a job id serves one attempt at a time, and the pool is apart from imported ids', async (t) => {
  const core = sending();
  t.equal(core.reserve('b', 'mail', '7'), undefined);
  const pooled = ['', 'nightly', '07', String(poolStart), '9'.repeat(20)].map((id) => core.reserve(id, 'mail', id)!);
  t.equal(new Set(pooled).size, 5);
  t.ok(pooled.every((id) => id >= poolStart && id < 2 ** 31));
  core.ran('a', 'yes', 0);
  core.finished('a');
  kinds(core, 0);
  t.equal(core.reserve('b', 'mail', '7'), undefined, 'the report is not on disk yet');
  core.forget('a');
  core.forget('');
  kinds(core, 0);
  t.same([core.reserve('b', 'mail', '7'), core.reserve('c', 'mail', '')], [7, pooled[0]]);
});

t.test('a kill neither overtakes its run nor hits the next attempt', async (t) => {
  const core = sending();
  core.stop('a', 'cancelled', 0);
  t.same(kinds(core, 0), []);
  core.ran('a', 'yes', 0);
  t.same(kinds(core, 0, false), [], 'another gateway may have the executor');
  t.same(kinds(core, 0), ['kill']);
  core.finished('a');
  core.forget('a');
  kinds(core, 1);
  t.equal(core.reserve('b', 'mail', '7'), undefined, 'the kill is in flight');
  core.killed('a', 'unclear', 1);
  t.same(kinds(core, callbackMs), []);
  t.equal(core.reserve('b', 'mail', '7'), undefined, 'the kill may still arrive');
  kinds(core, callbackMs + 1);
  t.equal(core.reserve('b', 'mail', '7'), 7);
});

t.test('the executor may report a timeout itself, and a kill that was not sent is repeated', async (t) => {
  const core = sending();
  core.ran('a', 'yes', 0);
  core.stop('a', 'timed-out', 0);
  t.same([kinds(core, 1_999), kinds(core, 2_000)], [[], ['kill']]);
  core.killed('a', 'unsent', 2_000);
  t.same(kinds(core, 2_000 + probeMs), ['kill']);
});

t.test('when an attempt is lost', async (t) => {
  const after = (beat: Outcome, idleBeat: Outcome, stepMs?: number): number | undefined => {
    const core = sending();
    core.ran('a', 'unclear', 0);
    return lostAt(core, beat, idleBeat, stepMs);
  };
  t.equal(after('yes', 'no'), undefined, 'busy');
  t.equal(after('yes', 'yes'), 46_000, 'restarted');
  t.equal(after('refused', 'refused'), 46_000, 'dead');
  t.equal(after('unclear', 'unclear'), silentMs - probeMs + 1_000, 'silent');
  t.equal(after('yes', 'unclear'), silentMs + 1_000, 'only its probes fail');
  t.equal(after('no', 'no'), silentMs - probeMs + 1_000, 'its token has changed');
  t.equal(after('yes', 'yes', 100_000), 1_600_000, 'pauses of the gateway are not counted');
});

t.test('a removed executor gets no attempts, and leaves after its last one', async (t) => {
  const core = sending();
  core.registered(0);
  kinds(core, 0);
  core.beaten('yes');
  core.ran('a', 'yes', 0);
  t.ok(core.mayStart);
  core.removed();
  t.same([core.mayStart, core.hasLeft], [false, false]);
  core.forget('a');
  kinds(core, 0);
  t.ok(core.hasLeft);
  core.registered(0);
  t.same([core.mayStart, core.hasLeft], [true, false]);
});

t.test("an executor that doesn't call gets no attempts, and only steady ones are handed over", async (t) => {
  const core = sending();
  core.ran('a', 'yes', 0);
  kinds(core, 0);
  core.beaten('yes');
  t.same([core.mayStart, core.hasLeft], [false, false], 'it has never called');
  core.registered(0);
  t.equal(lostAt(core, 'yes', 'no'), undefined);
  t.same([core.mayStart, core.hasLeft], [false, true], 'its calls have stopped');
  core.probed('a', 'yes', 0);
  t.notOk(core.hasLeft, 'the attempt may be lost soon');
  core.heard(3_600_000);
  kinds(core, 3_600_000 + silentMs - 1);
  t.ok(core.mayStart);
});

t.test('only a few attempts are between their note and the answer of their run', async (t) => {
  const core = sending();
  for (const key of ['b', 'c', 'd']) {
    t.ok(core.mayReserve);
    core.reserve(key, 'mail', '');
  }
  t.notOk(core.mayReserve);
  core.ran('a', 'yes', 0);
  t.ok(core.mayReserve);
});

t.test('after its process has gone, an address gets attempts only if it registers again', async (t) => {
  const core = new ExecutorCore<string>(defaultWaits);
  core.registered(0);
  const mayStart = (['refused', 'yes', 'unclear', 'yes', 'refused', 'yes'] as const).map((outcome, i) => {
    kinds(core, i * probeMs);
    core.beaten(outcome);
    return core.mayStart;
  });
  t.same(mayStart, [false, true, false, true, false, false]);
});

t.test('a refused run also shows that the process has gone', async (t) => {
  const core = sending();
  core.registered(0);
  kinds(core, 0);
  core.beaten('yes');
  core.ran('a', 'refused', 0);
  kinds(core, probeMs);
  core.beaten('yes');
  t.notOk(core.mayStart);
});

t.test('a handler of a serial executor stays taken while it outlives its attempt', async (t) => {
  const stopped = (cause: 'cancelled' | 'timed-out'): ExecutorCore<string> => {
    const core = sending();
    core.isSerial = true;
    core.ran('a', 'yes', 0);
    core.stop('a', cause, 0);
    t.same(kinds(core, 2_000), cause === 'cancelled' ? ['kill'] : []);
    if (cause === 'cancelled') core.killed('a', 'yes', 2_000);
    core.forget('a');
    return core;
  };
  const isFree = (core: ExecutorCore<string>, nowMs: number): boolean => {
    kinds(core, nowMs);
    return core.reserve('b', 'mail', '8') !== undefined;
  };
  const late = stopped('timed-out');
  t.same(kinds(late, probeMs, false), ['idleBeat']);
  late.probed('a', 'no', probeMs);
  t.notOk(isFree(late, 2 * lingerMsMax));
  t.ok(late.reserve('c', 'other', ''));
  late.probed('a', 'yes', 2 * lingerMsMax);
  t.ok(isFree(late, 2 * lingerMsMax));

  const killed = stopped('cancelled');
  killed.probed('a', 'yes', probeMs);
  t.notOk(isFree(killed, lingerMsMax), 'after a kill, idle proves nothing');
  killed.returned('a');
  t.ok(isFree(killed, lingerMsMax));
  t.ok(isFree(stopped('cancelled'), 2_000 + lingerMsMax), 'the callback may be lost');
});

t.test('after an early end of a connection, the next one shows whether the process has changed', async (t) => {
  for (const isHabit of [true, false]) {
    const core = new ExecutorCore<string>(defaultWaits);
    const beat = (nowMs: number): void => {
      kinds(core, nowMs);
      core.beaten('yes');
    };
    core.registered(0);
    beat(0);
    core.doubt();
    beat(1);
    t.notOk(core.mayStart);
    if (isHabit) core.closesEarly();
    beat(1 + probeMs);
    t.same([core.mayStart, core.hasLeft], [isHabit, !isHabit]);
  }
});

t.test("a beat that was lost with the ending connection doesn't count for the next connection", async (t) => {
  const core = new ExecutorCore<string>(defaultWaits);
  core.registered(0);
  kinds(core, 0);
  core.beaten('yes');
  kinds(core, probeMs);
  core.doubt();
  core.beaten('unclear');
  kinds(core, 2 * probeMs);
  core.beaten('yes');
  core.closesEarly();
  t.same([core.mayStart, core.hasLeft], [true, false]);
});
