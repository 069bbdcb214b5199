/** Draws random flows as plain data, and random changes of them. random-round.ts executes them. */
import type { SeededRandom } from '../../../src/runtime/seeded-random.js';

/** `retried` fails twice and has retries. `flaky` fails the attempt once, `fatal` fails the run once, and `failing` always throws. */
const stepKinds = ['step', 'step', 'step', 'retried', 'flaky', 'fatal'] as const;
const durationsMs = [0, 5, 300, 2_500];

export interface Work {
  readonly kind: (typeof stepKinds)[number] | 'failing' | 'call' | 'sleep';
  readonly name: string;
  readonly ms: number;
}

export interface Wait {
  readonly kind: 'wait';
  readonly name: string;
  readonly signals: readonly string[];
  readonly timeoutMs: number | undefined;
  readonly replies: boolean;
}

export type Leaf = Work | Wait | { readonly kind: 'now' | 'status'; readonly name: string };

/**
 * - `race` stores its winner in a step, and then waits for the losers. `abandon` doesn't wait for them.
 * - `limited` works off its parts in two lanes.
 * - `if` has a wait, what follows an approval, and what follows otherwise.
 * - `catch` has a `failing` step, and its handler. `try` and `rethrow` have any code, and its handler.
 * - `cancel` has a leaf, and the code after which that is cancelled.
 */
export interface Group {
  readonly kind: 'sequence' | 'all' | 'race' | 'patched' | 'if' | 'catch' | (typeof looseKinds)[number];
  readonly name: string;
  readonly parts: readonly Code[];
}

/** With these, timing decides what the code knows at a later step. */
const looseKinds = ['abandon', 'limited', 'try', 'rethrow', 'cancel'] as const;

/** A place at which two releases differ. The two places of a move belong to one `change`. */
export interface Site {
  readonly kind: 'site';
  readonly change: number;
  readonly before: Code;
  readonly after: Code;
}

export type Code = Leaf | Group | Site;

/** The changes after which the new code fits each run. */
const fittingChanges = ['add behind patched', 'remove and list', 'add a note', 'remove a note', 'widen'] as const;
const otherChanges = ['add', 'add an approval', 'remove', 'rename', 'move', 'change kind'] as const;
type Change = (typeof fittingChanges | typeof otherChanges)[number];

export interface Flow {
  readonly code: Code;
  /** It executes its code once more after a restart. */
  readonly restarts: boolean;
  readonly changes: readonly Change[];
  /** The option `removed` of the new release. */
  readonly removed: readonly string[];
}

export const alwaysFits = ({ changes }: Flow): boolean =>
  changes.every((change) => (fittingChanges as readonly Change[]).includes(change));

/** The code itself and all its parts, in both releases. */
export function everyPart(code: Code): Code[] {
  const parts = code.kind === 'site' ? [code.before, code.after] : 'parts' in code ? code.parts : [];
  return [code, ...parts.flatMap(everyPart)];
}

const sequence = (...parts: Code[]): Group => ({ kind: 'sequence', name: '', parts });
const isNote = ({ kind }: Code): boolean => kind === 'now' || kind === 'status';
const isWork = (code: Code): code is Work => 'ms' in code;
const isStored = (code: Code): code is Work | Wait => isWork(code) || code.kind === 'wait';

export class FlowDrawer {
  readonly #random: SeededRandom;
  /** True for flows that use the `looseKinds`, and whose waits share signals. */
  #isLoose = false;
  #names = 0;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  /** A flow with all features. */
  unchanged(): Flow {
    [this.#isLoose, this.#names] = [true, 0];
    return { code: this.#top(), restarts: this.#oneIn(5), changes: [], removed: [] };
  }

  /** A flow with up to three changes. */
  changed(): Flow {
    [this.#isLoose, this.#names] = [false, 0];
    let code: Code = this.#top();
    const changes: Change[] = [];
    const removed: string[] = [];
    for (const count = this.#pick([1, 1, 2, 3]); changes.length < count;) {
      const change = this.#pick([...fittingChanges, ...otherChanges]);
      // A name is under way whatever its kind, so older code may begin its own kind behind another change.
      if (change === 'change kind' && count > 1) continue;
      const old = this.#pick(everyPart(code).filter(({ kind }) => kind === 'sequence')) as Group;
      const isInSite = everyPart(code).some((each) => each.kind === 'site' && everyPart(each).includes(old));
      const parts = isInSite ? undefined : this.#changed(old.parts, change, changes.length, removed);
      if (parts === undefined) continue;
      code = replaced(code, old, sequence(...parts));
      changes.push(change);
    }
    return { code, restarts: false, changes, removed };
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)]!;
  }

  #oneIn(count: number): boolean {
    return this.#random.below(count) === 0;
  }

  #name(): string {
    return `n${++this.#names}`;
  }

  #several(draw: () => Code): Code[] {
    return Array.from({ length: 2 + this.#random.below(2) }, draw);
  }

  #top(): Group {
    return sequence(this.#leaf(), ...this.#several(() => this.#code(2)), this.#leaf());
  }

  #work(kinds: readonly Work['kind'][]): Work {
    return { kind: this.#pick(kinds), name: this.#name(), ms: this.#pick(durationsMs) };
  }

  #wait(): Wait {
    const name = this.#name();
    const own = this.#isLoose && this.#oneIn(2) ? ['x', 'y'] : [name, `${name}b`];
    const signals = this.#oneIn(3) ? own : own.slice(0, 1);
    const timeoutMs = this.#pick([undefined, undefined, 300, 5_000]);
    return { kind: 'wait', name, signals, timeoutMs, replies: this.#oneIn(3) };
  }

  #stored(): Work | Wait {
    return this.#oneIn(5) ? this.#wait() : this.#work([...stepKinds, 'call', 'sleep', 'sleep']);
  }

  #note(): Leaf {
    return { kind: this.#pick(['now', 'now', 'status'] as const), name: this.#name() };
  }

  #leaf(): Leaf {
    return this.#oneIn(4) ? this.#note() : this.#stored();
  }

  #code(depth: number): Code {
    if (depth === 0 || this.#oneIn(3)) return this.#leaf();
    const part = (): Code => this.#code(depth - 1);
    const block = (): Code => (this.#oneIn(2) ? sequence(part()) : sequence(part(), this.#leaf()));
    const kinds = ['all', 'all', 'race', 'patched', 'if', 'catch', ...(this.#isLoose ? looseKinds : [])] as const;
    const kind = this.#pick(kinds);
    const name = this.#name();
    const group = (...parts: Code[]): Group => ({ kind, name, parts });
    if (kind === 'patched') return group(block());
    if (kind === 'if') return group(this.#wait(), block(), block());
    if (kind === 'catch') return group(this.#work(['failing']), block());
    if (kind === 'cancel') return group(this.#stored(), block());
    if (kind === 'try' || kind === 'rethrow')
      return group(this.#oneIn(2) ? this.#work(['flaky', 'fatal']) : block(), block());
    return group(...this.#several(() => (this.#oneIn(3) ? this.#leaf() : block())));
  }

  /** The parts of a sequence with this change at a random place. Undefined if it can't be made there. */
  #changed(parts: readonly Code[], kind: Change, change: number, removed: string[]): Code[] | undefined {
    const site = (before: Code, after: Code): Site => ({ kind: 'site', change, before, after });
    const at = this.#random.below(parts.length);
    const old = parts[at]!;
    const gap = this.#random.below(parts.length + 1);
    const add = (added: Code): Code[] => parts.toSpliced(gap, 0, site(sequence(), added));
    const become = (after: Code): Code[] => parts.with(at, site(old, after));
    if (kind === 'add') return add(this.#stored());
    if (kind === 'add a note') return add(this.#note());
    if (kind === 'add behind patched') return add({ kind: 'patched', name: this.#name(), parts: [this.#stored()] });
    if (kind === 'remove a note') return isNote(old) ? become(sequence()) : undefined;
    if (!isStored(old)) return undefined;
    switch (kind) {
      case 'add an approval':
        return become({ kind: 'if', name: this.#name(), parts: [this.#wait(), old, this.#work(['step', 'sleep'])] });
      case 'remove and list':
        removed.push(old.name, ...(isWork(old) ? [] : old.signals));
        return become(sequence());
      case 'remove':
        return become(sequence());
      case 'rename':
        return become(isWork(old) ? { ...old, name: this.#name() } : this.#wait());
      case 'move':
        return gap === at || gap === at + 1 ? undefined : become(sequence()).toSpliced(gap, 0, site(sequence(), old));
      case 'change kind': {
        if (!isWork(old)) return undefined;
        const others = (['step', 'call', 'sleep'] as const).filter((each) => each !== storedKind(old));
        return become({ ...old, kind: this.#pick(others) });
      }
      case 'widen':
        if (isWork(old)) return undefined;
        return old.timeoutMs === undefined && this.#oneIn(2)
          ? become({ ...old, timeoutMs: 2_500 })
          : become({ ...old, signals: [...old.signals, `${old.name}c`] });
    }
  }
}

/** As in a run's list of steps. */
export function storedKind({ kind }: Work | Wait): string {
  return kind === 'wait' ? 'waitFor' : kind === 'call' || kind === 'sleep' ? kind : 'step';
}

function replaced(code: Code, old: Code, by: Code): Code {
  if (code === old) return by;
  return 'parts' in code ? { ...code, parts: code.parts.map((part) => replaced(part, old, by)) } : code;
}

/** The code in one line, for the message of a failed test. */
export function shownCode(code: Code): string {
  if (code.kind === 'site') return `{${shownCode(code.before)} => ${shownCode(code.after)}}`;
  if (code.kind === 'sequence') return `[${code.parts.map(shownCode).join(', ')}]`;
  if ('parts' in code) return `${code.kind} ${code.name}(${code.parts.map(shownCode).join(', ')})`;
  if (code.kind === 'wait') return `wait ${code.name} ${code.signals.join('|')} ${code.timeoutMs ?? 'for ever'}`;
  return `${code.kind} ${code.name}${isWork(code) ? ` ${code.ms}` : ''}`;
}
