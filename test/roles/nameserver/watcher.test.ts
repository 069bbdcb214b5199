import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { Catalog } from '../../../src/roles/nameserver/catalog.js';
import { Overrides } from '../../../src/roles/nameserver/overrides.js';
import { Selector } from '../../../src/roles/nameserver/selector.js';
import { StaticEntries } from '../../../src/roles/nameserver/static-entries.js';
import { WatchSet, type WatchTarget } from '../../../src/roles/nameserver/watch-set.js';
import { ChangeJournal } from '../../../src/roles/nameserver/watcher.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import t from '../../support/tap.js';
import { loneCore } from './core/lone-core.js';

t.test('trimming keeps the positions of the remaining names', (t) => {
  const random = new SeededRandom(7);
  const journal = new ChangeJournal();
  const noted: string[] = [];
  let begin = 0;
  for (let i = 0; i < 2_000; i++) {
    if (random.below(3) > 0) {
      const place = `i${random.below(50)}`;
      journal.note(place);
      noted.push(place);
    } else {
      begin += random.below(noted.length - begin + 1);
      journal.trim(begin);
    }
    t.equal(journal.end, noted.length);
    for (let at = begin; at < noted.length; at++) if (journal.at(at) !== noted[at]) t.fail(`wrong name at ${at}`);
  }
  t.end();
});

t.test('watchers at the same position share one event; a blocked watcher catches up later', (t) => {
  const core = loneCore(0);
  const watches = new WatchSet(new Catalog(core, new StaticEntries([]), new Overrides()), core);
  const all: WatchTarget = { namespace: 'n', group: '', service: 's', selector: undefined, known: [] };
  const received: taskd.WatchEvent.$Properties[][] = [[], [], [], []];
  let isOpen = true;
  const targets = [all, all, all, { ...all, selector: Selector.parse('!canary') }];
  const [, , slow] = targets.map((target, i) => {
    const push = (event: taskd.WatchEvent.$Properties): boolean => (i !== 2 || isOpen) && received[i]!.push(event) > 0;
    return watches.add(target, push, 0);
  });
  const change = (incarnation: number, instanceId: string): void => {
    const names = { namespace: 'n', group: '', service: 's', instanceId };
    const more = { addresses: [{ host: 'h', port: 1 }], zone: '', weight: 1, tags: [], metadata: {} };
    core.register(1, { ...names, ...more, version: { incarnation, counter: 1 } }, 0);
    watches.changed('n', '', 's', instanceId);
  };
  const flushed = (): string[] => {
    watches.flush();
    return received.map((events) =>
      events
        .splice(0)
        .map(({ changed }) => changed?.map((each) => each.instanceId))
        .join('; '),
    );
  };
  flushed();
  change(1, 'a');
  change(2, 'b');
  change(3, 'a');
  watches.flush();
  t.equal(received[0]![0], received[1]![0], 'the same object');
  t.equal(received[0]![0], received[2]![0]);
  t.not(received[0]![0], received[3]![0], 'a watcher with a selector gets an event of its own');
  t.same(flushed(), ['a,b', 'a,b', 'a,b', 'a,b'], 'each instance once');
  isOpen = false;
  change(4, 'c');
  t.same(flushed(), ['c', 'c', '', 'c']);
  change(5, 'd');
  isOpen = true;
  watches.resume(slow!);
  t.same(flushed(), ['d', 'd', 'c,d', 'd']);
  change(6, 'e');
  watches.flush();
  t.equal(received[0]![0], received[2]![0], 'the blocked watcher has caught up, so it shares the event again');
  t.end();
});
