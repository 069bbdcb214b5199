import { type DeclaredTask, partsOf } from '../../model/declared-task.js';
import { type PayloadFormat, withClasses } from '../../model/payload.js';
import type { Run } from '../../model/run.js';
import type { Classes } from '../../model/values/classes.js';

/** The classes of the tasks that a client was given. It restores them in what their runs return and emit. @internal */
export class KnownClasses {
  readonly #byTask = new Map<string, Classes>();

  get isEmpty(): boolean {
    return this.#byTask.size === 0;
  }

  add(task: DeclaredTask): void {
    const { classes } = partsOf(task);
    if (classes !== undefined) this.#byTask.set(JSON.stringify([task.app, task.name]), classes);
  }

  of({ app, processor }: Pick<Run, 'app' | 'processor'>): Classes | undefined {
    return this.isEmpty ? undefined : this.#byTask.get(JSON.stringify([app, processor]));
  }
}

/** @internal */
export interface Decoding {
  readonly format: PayloadFormat;
  readonly classes?: KnownClasses;
}

/** @internal */
export const formatOfRun = ({ format, classes }: Decoding, run: Run): PayloadFormat =>
  withClasses(format, classes?.of(run));
