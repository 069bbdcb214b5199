/** The wording of reasons. Tests of behaviour assert codes instead. */
import { inEnglish, type OwnReason } from '../../src/base/reason-sentences.js';
import t from '../support/tap.js';

const needs: OwnReason = { code: 'needs', processor: 'p', tags: ['gpu'], worker: 'w9' };
const noWorker: OwnReason = { code: 'noWorker', processor: 'p' };
const counts: OwnReason = { code: 'limitCounts', running: 0, waiting: 9 };
const behind: OwnReason = { code: 'replicaBehind', partition: 3, topic: 7 };
const time = '1970-01-01T01:00:00.000Z';

t.test('the wording of reasons that consist of several parts', async (t) => {
  // biome-ignore format: a reason and its sentence stand together
  const cases: [OwnReason, string][] = [
    [{ code: 'noRoutedWorker', needs },
      'a worker with a processor p and the tag gpu and the id w9; none is connected'],
    [{ code: 'alsoPaused', first: { code: 'time' }, pause: { code: 'processorPaused', processor: 'send' } },
      'its time, and its paused processor send to be resumed'],
    [{ code: 'debounceTurn', shard: 0, run: 7, key: 'k' },
      'run 0:7 with the same debounce key "k" to end'],
    [{ code: 'compensation' },
      'its processor to compensate; a cancel with force ends it without that'],
    [{ code: 'compensation', first: noWorker },
      'its processor to compensate, which needs a worker with a processor p; none is connected; a cancel with force ends it without that'],
    [{ code: 'steps', waits: [{ code: 'sleep', name: 'nap', time }, { code: 'signal', name: 'paid', time }, { code: 'signal', name: 'x' }], more: 1 },
      `the end of its sleep "nap" at ${time}, the signal "paid" until ${time}, the signal "x", and 1 more`],
    [{ code: 'parts', total: 5, succeeded: 1, failed: 0, missing: 2 },
      'its 5 parts: 1 have succeeded and 0 have failed; 2 are not submitted yet'],
    [{ code: 'concurrency', of: { code: 'key', key: 'c0' }, limit: 1, counts: { ...counts, resting: 2, ahead: 1 } },
      'the concurrency of the key "c0", 1 at a time (running: 0, waiting between steps: 2, earlier runs that wait for a worker: 1, waiting for the limit: 9)'],
    [{ code: 'rate', of: { code: 'ownJob' }, limit: { code: 'perSeconds', count: 3, seconds: 10 }, counts },
      'the rate of its job, 3 per 10 s (running: 0, waiting for the limit: 9)'],
    [{ code: 'freeSlot', workers: 3, ready: 2, processor: 'p', serialWorker: 'go' },
      'a free slot at one of 3 workers; 2 runs are ready for p; worker go takes one run of a processor at a time'],
    [{ code: 'freeSlot', worker: 'w', ready: 2, processor: 'p', deadlock: { code: 'deadlock', worker: 'w' } },
      'a free slot at worker w; 2 runs are ready for p; the slots of worker w are held by processors that wait for other runs: use context.call there, which holds no slot'],
    [{ code: 'otherSlot', avoided: [{ code: 'workerFailed', worker: 'a' }, { code: 'workerHeldBack', worker: 'b', failures: 18 }], more: 2 },
      'a free slot at a worker other than a, where it has failed, and b, which is held back because it has failed 18 attempts in a row, and 2 more'],
    [{ code: 'anyUpstream', waits: [{ code: 'upstreamSuccess', job: 'x', failedRun: '0:5' }, { code: 'upstreamSuccess', job: 'y' }] },
      'x to succeed: its run 0:5 did not; or y to succeed'],
    [{ code: 'formerSettings', wait: noWorker, needs: { code: 'needs', processor: 'new' } },
      "an earlier run with the job's former settings waits for a worker with a processor p; none is connected: start a worker with a processor new"],
    [{ code: 'diskFull', replicas: { ...behind, more: 4 } },
      'its disk is almost full: partition 3 of topic 7 is catching up, and 4 more have problems'],
  ];
  for (const [reason, sentence] of cases) t.equal(inEnglish(reason), sentence);
});
