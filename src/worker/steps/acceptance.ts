/** Collects what the schemas of an execution have accepted unchanged, until that is stored. See `Accepted` in scheduler-records.proto. */
import type { taskd } from '../../net/wire/generated/messages.js';
import type { JournalLink, Step, StoreAnswer } from './journal-link.js';

export type Accepted = taskd.Accepted.$Properties;

export class Acceptance {
  /** What is not stored yet. It goes with the next step, or else with the report. */
  unstored: Accepted | undefined;

  add({ hasArguments, waits, defaults }: Accepted): void {
    const unstored = (this.unstored ??= {});
    if (defaults?.length) unstored.defaults = defaults;
    if (hasArguments) unstored.hasArguments = true;
    for (const id of waits ?? []) (unstored.waits ??= []).push(id);
  }

  /** Like `JournalLink.store`. */
  store(link: JournalLink, steps: readonly Step[]): Promise<StoreAnswer> {
    const accepted = this.unstored;
    if (accepted === undefined) return link.store(steps);
    this.unstored = undefined;
    return link.store(steps.with(0, { ...steps[0], accepted })).then((answer) => {
      if (answer.indexes.length === 0) this.add(accepted);
      return answer;
    });
  }
}
