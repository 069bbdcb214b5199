import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';
import { dropOldRanks, Ranks } from './ranks.js';

export type SetEntry = Ranks<taskd.JobSet>;

const none: ReadonlyMap<string, SetEntry> = new Map();

/** The job sets that workers have declared. */
export class SetTable implements Section<taskd.SavedJobSet.$Properties> {
  readonly partEntriesMax = 2;
  readonly #byApp = new Map<number, Map<string, SetEntry>>();

  /** An entry may have no current declaration. */
  ofApp(appId: number): ReadonlyMap<string, SetEntry> {
    return this.#byApp.get(appId) ?? none;
  }

  appIds(): Iterable<number> {
    return this.#byApp.keys();
  }

  declared({ appId, set, declaration, hash }: taskd.JobsChanged, offset: number, appendMs: number): void {
    this.#ensure(appId, set).change(copied(declaration), hash, offset, appendMs);
    if (declaration == null) dropOldRanks(this.#byApp.get(appId)!);
  }

  appDeleted(appId: number): void {
    this.#byApp.delete(appId);
  }

  *saved(): Generator<taskd.SavedJobSet.$Properties> {
    for (const sets of this.#byApp.values())
      for (const set of sets.values()) yield { ranks: set.saved(), current: set.current ?? null };
  }

  restore({ ranks, current }: taskd.SavedJobSet): void {
    this.#ensure(ranks!.appId!, ranks!.name!).restore(ranks as taskd.SavedRanks, copied(current));
  }

  #ensure(appId: number, name: string): SetEntry {
    let sets = this.#byApp.get(appId);
    if (sets === undefined) this.#byApp.set(appId, (sets = new Map()));
    let set = sets.get(name);
    if (set === undefined) sets.set(name, (set = new Ranks(appId, name)));
    return set;
  }
}

/** The decoded arguments are views, which would keep a much larger buffer in memory. */
function copied(set: taskd.JobSet.$Properties | null | undefined): taskd.JobSet | undefined {
  return set == null ? undefined : taskd.JobSet.decode(new Uint8Array(taskd.JobSet.encode(set).finish()));
}
