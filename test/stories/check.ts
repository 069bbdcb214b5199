/** Gives a host the stories that it can express, and compares their effects with the table. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Test } from '../support/tap.js';
import { canExpress, type HostName } from './needs.js';
import { Notes } from './notes.js';
import { type Effects, fieldsIn, type Script, type Story } from './story.js';
import { stories } from './table.js';

/** A story, ready for one host. */
export interface Play {
  readonly story: Story;
  readonly processor: string;
  readonly script: Script;
}

/** What a host has seen of a run from outside. */
export interface Ending
  extends Pick<
    Effects,
    | 'result'
    | 'attempt'
    | 'children'
    | 'refused'
    | 'status'
    | 'unreadSignals'
    | 'restarts'
    | 'replies'
    | 'isUndoIncomplete'
  > {
  readonly state: string;
  readonly error?: unknown;
  readonly output: readonly unknown[];
  readonly log: readonly string[];
}

/** Returns an ending for each play. It may keep files in `folder`. */
export type Host = (plays: readonly Play[], folder: string) => Promise<Ending[]>;

export async function checkStories(
  t: Test,
  name: HostName,
  host: Host,
  told: readonly Story[] = stories,
): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-stories-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const chosen = new RegExp(process.env['STORIES'] ?? '');
  const plays = told
    .filter((story) => chosen.test(story.name) && canExpress(name, story))
    .map((story, index): Play => {
      const notes = join(folder, `${index}.jsonl`);
      writeFileSync(notes, '');
      return {
        story,
        processor: story.option ?? 'flow',
        script: { notes, code: story.code, events: story.events ?? [] },
      };
    });
  const endings = await host(plays, folder);
  for (const [index, play] of plays.entries()) {
    const ending = endings[index]!;
    const effects = effectsOf(play, ending);
    const expected = { refused: [], missedEvents: [], sharedKeys: [], ...play.story.expect };
    const found = mapKeys(expected, (field) => effects[field]);
    t.strictSame(found, expected, play.story.name, { runError: ending.error });
  }
}

function effectsOf({ story, script }: Play, ending: Ending): Record<string, unknown> {
  const notes = new Notes(script.notes);
  const { did = [], got = {}, keys = {} } = story.expect;
  const done = notes.all('did');
  const ownLines = fieldsIn([script.code, script.events], 'log');
  const warnings = ending.log.filter((line) => !ownLines.includes(line));
  const names = new Set(notes.all('reached').map(({ name }) => name));
  const [, left = ''] = /the undoing is incomplete: (.*?)(\. The run's own error|$)/s.exec(String(ending.error)) ?? [];
  return {
    refused: [],
    ...ending,
    did: groupedLike(
      did,
      done.map(({ name }) => name),
    ),
    got: mapKeys(got, (name) => changesIn(notes.values('got', name))),
    keys: mapKeys(keys, (name) => new Set(notes.values('did', name)).size),
    left: [...left.matchAll(/"(.+?)"/g)].map(([, name]) => name),
    output: ending.output.join(' '),
    log: ending.log.filter((line) => ownLines.includes(line)),
    warnings: warnings.length,
    warnsOf: [...names].filter((name) => warnings.some((line) => line.replaceAll("'", '"').includes(`"${name}"`))),
    missedEvents: script.events.filter((_, index) => notes.count('happened', index) === 0),
    sharedKeys: done.filter((a) => a.value !== null && done.some((b) => a.value === b.value && a.name !== b.name)),
  };
}

function mapKeys(record: object, find: (key: string) => unknown): Record<string, unknown> {
  return Object.fromEntries(Object.keys(record).map((key) => [key, find(key)]));
}

function changesIn(values: readonly unknown[]): unknown {
  const changes = values.filter((value, index) => !isDeepStrictEqual(value, values[index - 1]));
  return changes.length === 1 ? changes[0] : changes;
}

/** Replaces the names that match an inner list of `expected` by that list. */
function groupedLike(expected: NonNullable<Effects['did']>, names: readonly string[]): unknown[] {
  const rest = [...names];
  const grouped = expected.flatMap((group): unknown[] => {
    const members = [group].flat();
    const taken = rest.splice(0, members.length);
    return isDeepStrictEqual([...taken].sort(), members.sort()) ? [group] : taken;
  });
  return [...grouped, ...rest];
}
