/**
 * `npm run fuzz -- [--what frames|produce] [--buffers 1000000] [--seed N]`: feeds the frame decoder with random bytes
 * and with damaged frames, in chunks of random size. With `--what produce`, sends damaged produce requests to the
 * broker's checks. Exits with 1 if anything happens except a clean refusal.
 */
import { parseArgs } from 'node:util';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { DecoderFuzz } from '../../test/support/decoder-fuzz.js';
import { ProduceFuzz } from '../../test/support/produce-fuzz.js';

const { values } = parseArgs({
  options: { what: { type: 'string' }, buffers: { type: 'string' }, seed: { type: 'string' } },
});
const buffers = Number(values.buffers ?? 1_000_000);
const seed = Number(values.seed ?? Date.now() % 0x1_0000_0000);
const random = new SeededRandom(seed);
if (values.what === 'produce') {
  const fuzz = new ProduceFuzz(random);
  for (let i = 0; i < buffers; i++) fuzz.step();
  process.stdout.write(`seed ${seed}: ${buffers} payloads, ${fuzz.passed} passed, ${fuzz.refusals} refusals\n`);
} else {
  const fuzz = new DecoderFuzz(random);
  const before = process.memoryUsage().rss;
  for (let i = 0; i < buffers; i++) fuzz.step();
  const grownMib = (process.memoryUsage().rss - before) / 1024 / 1024;
  process.stdout.write(
    `seed ${seed}: ${buffers} buffers, ${fuzz.frames} frames, ${fuzz.refusals} refusals, ` +
      `at most ${fuzz.capacityMax} bytes gathered, resident memory grew by ${grownMib.toFixed(1)} MiB\n`,
  );
}
