import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { Entry } from '../../../../src/roles/broker/history/entry.js';
import {
  foldCase,
  foldSignatures,
  groupRuns,
  hasBits,
  runBits,
  Signer,
  signatureBytesMax,
  textBits,
  textOf,
} from '../../../../src/roles/broker/history/run-text.js';
import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import t from '../../../support/tap.js';

function entryOf(run: taskd.RunView.$Properties): Entry {
  const entry = new Entry();
  entry.read(taskd.EndedRun.encode({ run }).finish());
  return entry;
}

function sign(signer: Signer, entry: Entry): void {
  signer.add(entry, new DataView(entry.value.buffer), entry.value.byteOffset);
}

const run = (i: number, result: string) => ({
  ...{ shard: i % 3, run: 1_000 + 7 * i, app: 'shop', job: 'Nightly', processor: 'pack' },
  result: Buffer.from(JSON.stringify(result)),
});

t.test('the text has all fields with small letters, and only the beginning of long ones', (t) => {
  const text = textOf(
    entryOf({ ...run(0, 'ÄB'), error: `${'e'.repeat(8_191)}XY`, arguments: Buffer.alloc(9_000, 'Q') }),
  );
  t.equal(text.toString(), `0:1000\nnightly\npack\n${'e'.repeat(8_191)}x\n"Äb"\n${'q'.repeat(8_192)}\n`);
  t.end();
});

t.test('a signature has the bits of every part of its texts, also when it was folded', (t) => {
  const random = new SeededRandom(7);
  for (const length of [0, 10, 400]) {
    const signatures = new Uint8Array(2 * signatureBytesMax);
    const signers = [new Signer(), new Signer()];
    const texts: { text: Buffer; group: number; bits: readonly number[] }[] = [];
    for (let i = 0; i < 2 * groupRuns; i++) {
      const result = Array.from({ length }, () => String.fromCharCode(33 + random.below(90))).join('');
      const view = entryOf(run(i, result));
      const group = Math.floor(i / groupRuns);
      const text = Buffer.from(textOf(view));
      sign(signers[group]!, view);
      texts.push({ text, group, bits: [...runBits(view.shard, view.run)] });
    }
    for (const [group, signer] of signers.entries()) signer.write(signatures, group * signatureBytesMax);
    const { bytes, size } = foldSignatures(signatures, 2);
    t.equal(bytes.length, 2 * size);
    for (const { text, group, bits } of texts) {
      const from = random.below(text.length - 3);
      const part = text.subarray(from, from + 3 + random.below(20));
      if (!hasBits(bytes, group * size, size, [...textBits(part), ...bits])) t.fail(part.toString());
    }
    if (length === 10) {
      t.ok(size < signatureBytesMax, `folded to ${size} bytes`);
      t.notOk(hasBits(bytes, 0, size, textBits(foldCase(Buffer.from('Connection refused')))));
    }
  }
  t.same(textBits(Buffer.from('ab')), []);
  t.end();
});

t.test('a signature has exactly the bits of its text and its id, for all bytes and lengths', (t) => {
  const random = new SeededRandom(3);
  const bytes = (length: number): Uint8Array => Uint8Array.from({ length }, () => random.below(256));
  const signer = new Signer();
  const signature = new Uint8Array(signatureBytesMax);
  const wrong = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 8_190, 8_191, 8_192, 8_193, 9_000].filter((length) => {
    const error = 'Zz@[A'.slice(length % 6);
    const entry = entryOf({ ...run(length, ''), error, result: bytes(length), arguments: bytes(length + 1) });
    const expected = new Uint8Array(signatureBytesMax);
    for (const bit of [...textBits(textOf(entry)), ...runBits(entry.shard, entry.run)]) {
      expected[bit >>> 3]! |= 1 << (bit & 7);
    }
    signer.clear();
    sign(signer, entry);
    signer.write(signature, 0);
    return Buffer.compare(signature, expected) !== 0;
  });
  t.same(wrong, []);
  t.end();
});
