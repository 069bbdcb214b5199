import type { Range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadonlyJournal, Wait } from './journal.js';

const shownMax = 100;

/** Chooses waits for signals by a name and an `about`. An empty text stands for any. */
export class WantedSignal {
  readonly #name: string;
  readonly #about: string;
  readonly #nameBytes: Uint8Array;
  readonly #aboutBytes: Uint8Array;

  constructor(name: string, about: string) {
    this.#name = name;
    this.#about = about;
    this.#nameBytes = Buffer.from(name);
    this.#aboutBytes = Buffer.from(about);
  }

  /** For a field of a packed journal. */
  isName(bytes: Uint8Array, field: Range): boolean {
    return matches(this.#nameBytes, bytes, field);
  }

  isAbout(bytes: Uint8Array, field: Range): boolean {
    return matches(this.#aboutBytes, bytes, field);
  }

  isAwaitedIn(journal: ReadonlyJournal | undefined): boolean {
    for (const wait of journal?.waits?.values() ?? []) if (this.#namesOf(wait).length > 0) return true;
    return false;
  }

  /** See `RunView.awaited_signals`. */
  awaitedIn({ waits }: ReadonlyJournal): taskd.AwaitedSignal.$Properties[] {
    const awaited = [...waits!.values()].flatMap((wait) =>
      this.#namesOf(wait).map((name) => ({
        name,
        about: wait.about ?? null,
        dueMs: wait.dueMs < 0 ? null : wait.dueMs,
      })),
    );
    return awaited.slice(0, shownMax);
  }

  #namesOf({ kind, name, names = [name], about }: Readonly<Wait>): readonly string[] {
    if (kind !== taskd.StepKind.STEP_KIND_WAIT || (this.#about !== '' && about !== this.#about)) return [];
    return this.#name === '' ? names : names.filter((each) => each === this.#name);
  }
}

function matches(wanted: Uint8Array, bytes: Uint8Array, { start, end }: Range): boolean {
  if (wanted.length === 0) return true;
  if (wanted.length !== end - start) return false;
  for (let i = 0; i < wanted.length; i++) if (wanted[i] !== bytes[start + i]) return false;
  return true;
}
