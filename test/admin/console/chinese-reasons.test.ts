import { join } from 'node:path';
import { buildSync } from 'esbuild';
import { englishReasons, type ReasonCode } from '../../../src/base/reason-sentences.js';
import t from '../../support/tap.js';

const { outputFiles } = buildSync({
  entryPoints: [join(import.meta.dirname, '../../../../src/admin/console/chinese-reasons.ts')],
  format: 'esm',
  write: false,
});
const { chineseReasons }: { chineseReasons: Record<string, string> } = await import(
  `data:text/javascript,${encodeURIComponent(outputFiles[0]!.text)}`
);

t.test('the Chinese wording of a reason has the fields of the English one', async (t) => {
  // Any reason that names a run gets the field `shard`.
  const fieldsOf = (sentence: string): string[] =>
    Array.from(sentence.matchAll(/\{"?(?!shard)(\w+)/g), ([, name]) => name!).sort();
  for (const [code, sentence] of Object.entries(chineseReasons)) {
    t.same(fieldsOf(sentence), fieldsOf(englishReasons[code as ReasonCode]), code);
  }
});
