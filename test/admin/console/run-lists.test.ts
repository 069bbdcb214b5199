import t from '../../support/tap.js';
import { bundled } from './bundled.js';

const { filterOf, bulkBody, matches, sourceOf, typedLabels } = await bundled<{
  filterOf(search: URLSearchParams, fixed: object): object;
  bulkBody(filter: object, action: string, nowMs: number): unknown;
  matches(run: object, filter: object, nowMs: number): boolean;
  sourceOf(filter: object): string;
  typedLabels(typed: string, known: string[]): string[];
}>('run-filter.ts');
const { families } = await bundled<{
  families(runs: object[], openParent: string): { run: { id: string }; siblings: object[] }[];
}>('run-tree.ts');

const nowMs = Date.parse('2030-01-01T12:00:00Z');
const filter = (query: string): object => filterOf(new URLSearchParams(query), { app: 'shop' });
const body = (query: string, action: string): unknown => bulkBody(filter(query), action, nowMs);

t.test('typed labels may have spaces around = and commas between them', async (t) => {
  t.strictSame(typedLabels(' tenant = acme ', []), ['tenant=acme']);
  t.strictSame(typedLabels('tenant=acme, document =d7,a=b=c', []), ['tenant=acme', 'document=d7', 'a=b=c']);
  t.strictSame(typedLabels('tenant=Acme, Inc., city=Rome', []), ['tenant=Acme, Inc.', 'city=Rome']);
  t.strictSame(typedLabels('dn=cn=a,ou=b ', ['dn=cn=a,ou=b ']), ['dn=cn=a,ou=b '], 'a suggestion stays exact');
  t.strictSame(typedLabels('acme', ['tenant=acme']), ['tenant=acme']);
  t.strictSame(typedLabels('acme', ['tenant=acme', 'owner=acme']), ['acme=']);
});

t.test('a bulk action gets every condition of the list', async (t) => {
  t.strictSame(body('label=tenant%3Da%3Db,c&label=d%3D7&job=j&processor=p&key=k&period=lastHour', 'erase'), {
    ...{ action: 'erase', job: 'j', processor: 'p', key: 'k' },
    ...{ since: '2030-01-01T11:00:00.000Z', labels: { tenant: 'a=b,c', d: '7' } },
  });
  t.strictSame(body('state=running', 'cancel'), { action: 'cancel', states: ['RUNNING'] });
  t.has(body('state=dead&failure=f', 'replay'), { failure: 'f', states: ['DEAD', 'TIMED_OUT'] });
  t.has(body('since=yesterday', 'erase'), { since: 'yesterday' }, 'a bad time is left for the server to refuse');
});

t.test('a bulk action is refused if it would hit more than the list shows', async (t) => {
  for (const query of ['text=a', 'worker=w', 'parent=0:1', 'period=lastDay&by=end', 'label=a%3D1&label=a%3D2']) {
    t.equal(body(`key=k&${query}`, 'cancel'), 'bulkCannotFilter', query);
  }
  for (const state of ['SUCCEEDED', 'misspelled', 'constructor'])
    t.equal(body(`state=${state}`, 'cancel'), 'bulkNoStates');
  t.equal(body('state=dead', 'erase'), 'bulkEraseDead');
  t.equal(body('lable=tenant%3Dacme', 'erase'), 'bulkEraseAll');
  t.equal(body('period=between', 'erase'), 'bulkEraseAll');
});

t.test('the browser checks what the dead letters and the history cannot', async (t) => {
  t.equal(sourceOf(filter('state=failed')), 'search');
  t.equal(sourceOf(filter('state=dead')), 'deadLetters');
  t.equal(sourceOf(filter('period=lastDay&by=end')), 'history');
  const run = {
    ...{ id: '0:7', job: null, processor: 'p', state: 'DEAD', error: 'Card declined', labels: { tenant: 'acme' } },
    ...{ created: '2030-01-01T09:00:00.000Z', ended: '2030-01-01T11:30:00.000Z' },
  };
  const found = (query: string): boolean => matches(run, filter(`state=dead&${query}`), nowMs);
  for (const query of ['label=tenant%3Dacme', 'text=CARD', 'period=lastHour&by=end']) t.ok(found(query), query);
  for (const query of ['label=tenant%3Dac', 'text=x', 'key=k', 'processor=q', 'period=lastHour']) {
    t.notOk(found(query), query);
  }
});

t.test('children fold under a listed parent, and many siblings under the first of them', async (t) => {
  const rows = (runs: object[], openParent = ''): string =>
    families(runs, openParent)
      .map(({ run, siblings }) => `${run.id}+${siblings.length}`)
      .join(' ');
  t.equal(rows([{ id: 'c', caller: 'b' }, { id: 'b', caller: 'a' }, { id: 'x', caller: 'y' }, { id: 'a' }]), 'x+0 a+0');
  const parts = Array.from({ length: 6 }, (_, i) => ({ id: `p${i}`, part: { parent: 'map' } }));
  t.equal(rows(parts), 'p0+5');
  t.equal(rows(parts, 'map').split(' ').length, 6, 'the list of the children of a run shows them all');
  t.equal(rows(parts.map(({ id }) => ({ id }))).split(' ').length, 6);
});
