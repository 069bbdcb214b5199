import { runProcessor } from '../../../src/worker/testing/run-processor.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

/** The letters that the first execution emits, those of the later ones, and the number of warnings. */
const repeats: [string, string, number][] = [
  ['abc', 'abc', 0],
  ['abc', 'cab', 0],
  ['ab', 'abc', 0],
  ['abc', 'axc', 1],
  ['ab', 'xyz', 1],
  ['abc', 'ab', 1],
  ['abc', '', 1],
];

function flowOf(first: Iterable<string>, later: Iterable<string>, rest: (context: ProcessorContext) => unknown) {
  let executions = 0;
  return async (_: unknown, context: ProcessorContext): Promise<void> => {
    for (const value of executions++ === 0 ? first : later) await context.emit(value);
    await rest(context);
  };
}

const sleeps = ({ sleep }: ProcessorContext): Promise<unknown> => sleep('nap', 10_000);

async function emitsMore(context: ProcessorContext): Promise<void> {
  await sleeps(context);
  await context.emit('awake');
  await context.sleep('again', 10_000);
}

async function failsOnce({ step, attempt }: ProcessorContext): Promise<void> {
  await step('save', () => 1);
  if (attempt === 1) throw new Error('no');
}

const isWarning = (text: string): boolean => /outside steps has not repeated.*into a step/.test(text);

let nonce = 100;
const encrypting = {
  encode: (value: unknown) => Buffer.from(JSON.stringify([nonce++, value])),
  decode: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString())[1],
};

t.test('a watcher gets one warning if repeated output differs, also after a restart', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const plain = [sleeps, emitsMore, failsOnce].flatMap((rest) =>
      repeats.map(
        ([first, later, count]) => [`${rest.name}-${first}-${later}`, flowOf(first, later, rest), count] as const,
      ),
    );
    const coded = [
      ['same', flowOf('ab', 'ab', emitsMore), 0],
      ['other', flowOf(['no'], ['yes'], emitsMore), 1],
    ] as const;
    await worker(Object.fromEntries(plain.map(([name, flow]) => [name, flow])));
    await worker(Object.fromEntries(coded.map(([name, flow]) => [name, flow])), { codec: encrypting });
    const watches = [...plain, ...coded].map(async ([processor, , count]) => {
      const { id } = await client.runs.submit('a', { processor, retry: { delaysMs: [10_000] } });
      let warnings = 0;
      for await (const event of client.runs.watch(id)) if (isWarning(JSON.stringify(event))) warnings++;
      t.equal(warnings, count, processor);
    });
    await elapse(5_000);
    await outage(100);
    await Promise.all(watches);
  }),
);

t.test('a unit test gets the same warning', async (t) => {
  const warningsOf = async (flow: ReturnType<typeof flowOf>, options = {}): Promise<number> => {
    const lines: string[] = [];
    await runProcessor(flow, undefined, { ...options, onLog: (text) => void lines.push(text) });
    return lines.filter(isWarning).length;
  };
  for (const rest of [sleeps, emitsMore])
    for (const [first, later, count] of repeats) t.equal(await warningsOf(flowOf(first, later, rest)), count, later);
  t.equal(await warningsOf(flowOf('ab', 'ab', sleeps), { codec: encrypting }), 0);
});
