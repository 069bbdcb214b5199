import { type BrokersVerdict, checkBrokers } from '../../src/link/health/broker-health.js';
import { waitsForSlot } from '../../src/model/awaited-runs.js';
import { olderReason } from '../../src/model/older-reasons.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import t from '../support/tap.js';

const deadlock =
  '; the slots of worker w are held by processors that wait for other runs: use context.call there, which holds no slot';

/** Sentences of 0.1.0 and 0.2.0. Never reword them. */
const released: readonly (readonly [string, string | undefined])[] = [
  ['a slot at worker w', 'slot'],
  [`a slot at worker w${deadlock}`, 'slot'],
  ['a free slot at worker w; 2 runs are ready for p', 'freeSlot'],
  [`a free slot at one of 3 workers; 2 runs are ready for p${deadlock}`, 'freeSlot'],
  ['a free slot at a worker other than a, where it has failed', 'otherSlot'],
  ['a worker with a processor p; none is connected', 'noWorker'],
  ['a worker with a processor p and the tag gpu; none is connected', undefined],
  ['a free worker; all matching workers are reserved for runs suspected of crashing workers', undefined],
  ['its processor to compensate, which needs a slot at worker w; a second cancel ends it without that', undefined],
  ['its time', undefined],
  ['it is drained', 'drained'],
  ['it is stopping', undefined],
  ['its disk is almost full', 'diskFull'],
  ['partition 3 of topic 7 is catching up', 'replicaBehind'],
  ['its disk is almost full: partition 3 of topic 7 is catching up, and 4 more have problems', 'replicaBehind'],
  ['partition 3 of topic 7 is damaged', undefined],
  [
    'this dead letter is superseded by a newer run with the debounce key "k": purge it, or submit its arguments again if they are still right',
    'superseded',
  ],
  ['', undefined],
];

t.test('the sentences of older releases have codes', async (t) => {
  for (const [sentence, code] of released) t.equal(olderReason(sentence)?.code, code, sentence);
});

t.test('the sentence of a run counts only if it came without a code', async (t) => {
  const run = { id: '0:1', app: 'a', processor: 'p' };
  t.ok(waitsForSlot({ ...run, waitsFor: 'a slot at worker w' }));
  t.ok(waitsForSlot({ ...run, waitsFor: 'reworded', waitReason: { code: 'slot' } }));
  t.notOk(waitsForSlot({ ...run, waitsFor: 'a slot at worker w', waitReason: { code: 'budget' } }));
});

t.test('the health knows that most brokers lack records, by code or by an older sentence', async (t) => {
  const verdict = (broker: taskd.BrokerHealth.$Properties): Promise<BrokersVerdict> => {
    const brokers = [1, 2, 3].map((id) => new taskd.BrokerHealth({ id, isUp: true, ...broker }));
    const health = new taskd.ClusterHealthResponse({ id: 1, brokers });
    return checkBrokers(
      async () => health as never,
      [{ addresses: [], zone: '', metadata: { brokers: 'h:1,h:2,h:3' } }],
    );
  };
  const behind = { code: 'replicaBehind' };
  for (const [broker, lacksRecords] of [
    [{ problem: 'partition 0 of topic 1 is catching up' }, true],
    [{ problem: 'x', problemReason: behind }, true],
    [{ problem: 'x', problemReason: { code: 'diskFull', fields: [{ name: 'replicas', reason: behind }] } }, true],
    [{ problem: 'x', problemReason: { code: 'diskFull' } }, false],
  ] as [taskd.BrokerHealth.$Properties, boolean][]) {
    t.equal((await verdict(broker)).problems[0]!.text.includes('lack records'), lacksRecords, JSON.stringify(broker));
  }
});
