/** The fields of a form that replaces something stored. Saving never overwrites a change that the user hasn't seen. */
import { useState } from 'preact/hooks';
import { ApiError, get } from './api.js';
import { type TextKey, text } from './texts.js';

interface Versioned {
  readonly version?: number | undefined;
}

export type Texts<N extends string> = Readonly<Record<N, string>>;

export interface Subject<S, N extends string> {
  /** Where `GET` finds it. */
  readonly path: string;
  /** Gets undefined for something new. */
  fieldsOf(stored: S | undefined): Texts<N>;
  titleOf(name: N): TextKey;
  /** Shown if the form creates something, and its name is taken. */
  readonly taken?: string;
  /** Shown if it was deleted. The default says that saving again creates it. */
  readonly deleted?: TextKey;
  /** Joins two edits of one field. Without this, the user's edit stays. */
  merge?(mine: string, theirs: string, before: string): string;
  /** Called when the form takes over another person's changes. */
  onChanged?(theirs: Texts<N>): void;
}

export interface Edits<S, N extends string> {
  /** What saving replaces, and its fields. */
  readonly stored: S | undefined;
  readonly before: Texts<N>;
  readonly fields: Texts<N>;
  set(name: N, value: string): void;
  /** `write` must send `expectedVersion`. Rejects with `NotSaved` if the user has to check the form first. */
  save(write: (expectedVersion: number) => Promise<S>): Promise<S>;
}

export class NotSaved extends Error {}

const triesMax = 3;

/** `loaded` is undefined for something new. `proposed` are fields that the form begins with. */
export function useEdits<S extends Versioned, N extends string>(
  loaded: S | undefined,
  subject: Subject<S, N>,
  proposed?: Partial<Texts<N>>,
): Edits<S, N> {
  const [{ stored, version }, setBase] = useState({ stored: loaded, version: loaded?.version ?? 0 });
  const before = subject.fieldsOf(stored);
  const [fields, setFields] = useState<Texts<N>>({ ...before, ...proposed });
  const show = (current: S, shown: Texts<N>): void => {
    setBase({ stored: current, version: current.version ?? 0 });
    setFields(shown);
  };

  /** Throws unless `current` has the fields that the user has begun with. */
  const compare = (current: S | undefined): void => {
    if (current === undefined) {
      if (version === 0) return;
      setBase({ stored, version: 0 });
      throw new NotSaved(text(subject.deleted ?? 'editDeleted'));
    }
    const theirs = subject.fieldsOf(current);
    const changed = (Object.keys(theirs) as N[]).filter((name) => theirs[name] !== before[name]);
    if (stored === undefined && (current.version !== 0 || changed.length > 0)) throw new NotSaved(subject.taken);
    if (changed.length === 0) return;
    const joined: Record<N, string> = { ...fields };
    const replaced: string[] = [];
    for (const name of changed) {
      if (fields[name] === before[name] || fields[name] === theirs[name]) joined[name] = theirs[name];
      else if (subject.merge) joined[name] = subject.merge(fields[name], theirs[name], before[name]);
      else replaced.push(text('editReplaces', text(subject.titleOf(name)), theirs[name] || text('none')));
    }
    show(current, joined);
    subject.onChanged?.(theirs);
    const titles = new Set(changed.map((name) => text(subject.titleOf(name))));
    throw new NotSaved([text('editConflict', [...titles].join(', ')), ...replaced].join('\n'));
  };

  const save: Edits<S, N>['save'] = async (write) => {
    let expected = version;
    for (let tries = 1; ; tries++) {
      try {
        const saved = await write(expected);
        show(saved, subject.fieldsOf(saved));
        return saved;
      } catch (error) {
        const code = error instanceof ApiError ? error.code : undefined;
        if (code !== 'CONFLICT' && code !== 'NOT_FOUND') throw error;
        const current = await find<S>(subject.path);
        compare(current);
        // A program that puts the same settings at each start changes only the version.
        const next = current?.version ?? 0;
        if (next === expected || tries === triesMax) throw error;
        expected = next;
      }
    }
  };
  return { stored, before, fields, set: (name, value) => setFields((old) => ({ ...old, [name]: value })), save };
}

function find<S>(path: string): Promise<S | undefined> {
  return get<S>(path).catch((error: unknown) => {
    if (error instanceof ApiError && error.code === 'NOT_FOUND') return undefined;
    throw error;
  });
}
