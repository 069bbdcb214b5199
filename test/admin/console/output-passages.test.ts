import t from '../../support/tap.js';
import { bundled } from './bundled.js';

interface Passages {
  readonly passages: readonly { text: string; isReplaced: boolean }[];
  readonly isCut: boolean;
  add(value: { value: unknown; attempt: number; step?: string; isRestart?: true }): void;
}

const { OutputPassages, charactersMax, passagesMax } = await bundled<{
  OutputPassages: new () => Passages;
  charactersMax: number;
  passagesMax: number;
}>('output-passages.ts');

const textsOf = ({ passages }: Passages): string[] => passages.map(({ text }) => text);

t.test('strings are joined, and other values get a line each', async (t) => {
  const output = new OutputPassages();
  for (const value of ['Hel', 'lo', { a: 1 }, null, '!']) output.add({ value, attempt: 1 });
  t.same(textsOf(output), ['Hello\n{"a":1}\nnull\n!']);
});

t.test('a restart replaces only what the same code has emitted', async (t) => {
  const output = new OutputPassages();
  output.add({ value: 'a', attempt: 1 });
  output.add({ value: 'b', attempt: 1, step: 'done' });
  output.add({ value: 'c', attempt: 1, step: 'again' });
  output.add({ value: 'd', attempt: 1, step: 'again', isRestart: true });
  const kept = (): string[] => output.passages.flatMap(({ text, isReplaced }) => (isReplaced ? [] : text));
  t.same(kept(), ['a', 'b', 'd']);
  output.add({ value: 'e', attempt: 2, isRestart: true });
  t.same(kept(), ['b', 'd', 'e']);
});

t.test('only the end of long output is kept', async (t) => {
  const long = new OutputPassages();
  long.add({ value: 'x'.repeat(charactersMax), attempt: 1 });
  t.notOk(long.isCut);
  long.add({ value: `${'y'.repeat(charactersMax)}end`, attempt: 2 });
  t.match([long.isCut, textsOf(long)], [true, { length: 1, 0: /^y+end$/ }]);
  t.ok(textsOf(long)[0]!.length <= charactersMax);

  const many = new OutputPassages();
  for (let i = 0; i <= passagesMax; i++) many.add({ value: `${i}`, attempt: 1, step: `${i}` });
  t.same([many.isCut, many.passages.length, textsOf(many)[0]], [true, passagesMax, '1']);
});
