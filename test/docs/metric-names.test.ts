/** Checks all metrics against Prometheus's conventions for names, which include the rules of `promtool check metrics`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const wrongWord =
  /_(s|[mun]s|sec|[kmgtp]?b|[mhd]|\w*[a-z](seconds|bytes)|minutes|hours|days|weeks|bits|percent|counter|gauge|histogram|summary)(_|$)/;

function isConventional(name: string, type: string): boolean {
  if (!/^[a-z\d_]+$/.test(name) || wrongWord.test(name) || /_(bucket|count|sum)$/.test(name)) return false;
  const isUnitLast = !/_(bytes|seconds)_(?!total$|per_second$)/.test(name);
  return isUnitLast && name.endsWith('_total') === (type === 'counter');
}

t.test('each metric has a conventional name, or names a successor that has one', async (t) => {
  const page = readFileSync(join(root, 'docs', 'reference', 'metrics.md'), 'utf8');
  const rows = [...page.matchAll(/^\| `(\S+)` \| (\w+) \| (?:Older \w+ of `(\w+)`)?/gm)];
  const right = new Set(rows.filter(([, name, type]) => isConventional(name!, type!)).map(([, name]) => name));
  t.ok(right.size > 100);
  t.same(
    rows.filter(([, name, , successor = name]) => !right.has(successor)).map(([, name]) => name),
    [],
  );
});
