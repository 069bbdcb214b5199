/** Adds the values that `HttpSteps` doesn't hold to the steps of an answer. See journal-values.ts. */
import { TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { attached, trailerOf } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { JournalLink } from '../../worker/steps/journal-link.js';
import { givenBytesMax } from '../../worker/steps/journal-values.js';
import { sizeOf, standIn } from './stand-ins.js';
import type { ToldStep } from './told-steps.js';

/** In an answer with more than this, artifacts get stand-ins. Each of those is loaded twice. */
const answerBytesMax = 16 * 1024 * 1024;

export class HttpValues {
  readonly #link: JournalLink;
  readonly #app: string;
  readonly #workerLoads: boolean;
  readonly #fail: (cause: Error) => Error;
  readonly #mutex = new Mutex();

  /** `fail` ends the attempt, because a value can't be loaded. It returns the error for the worker. */
  constructor(link: JournalLink, app: string, workerLoads: boolean, fail: (cause: Error) => Error) {
    this.#link = link;
    this.#app = app;
    this.#workerLoads = workerLoads;
    this.#fail = fail;
  }

  /** For steps that the worker has not asked for. Outcomes that share a place must reach the code together, so they are whole. */
  listed(steps: ToldStep[]): ToldStep[] | Promise<ToldStep[]> {
    const sharesPlace = ({ order }: ToldStep): boolean => order!.place > order!.index;
    return this.#completed(steps, (step) => !this.#workerLoads || sharesPlace(step));
  }

  whole(steps: ToldStep[]): ToldStep[] | Promise<ToldStep[]> {
    return this.#completed(steps, () => true);
  }

  /** Like `whole`, for as many of the first steps as fill an answer. */
  async first(steps: readonly ToldStep[]): Promise<ToldStep[]> {
    const whole: ToldStep[] = [];
    let bytes = 0;
    for (const step of steps) {
      whole.push(...(await this.whole([step])));
      const { outcome } = whole.at(-1)!;
      if ((bytes += outcome === undefined ? 0 : sizeOf(outcome.value)) >= givenBytesMax) break;
    }
    return whole;
  }

  #completed(steps: ToldStep[], isNeeded: (step: ToldStep) => boolean): ToldStep[] | Promise<ToldStep[]> {
    if (steps.every(({ loadable }) => loadable === undefined)) return steps;
    return this.#mutex.run(async () => {
      const completed: ToldStep[] = [];
      let bytes = 0;
      for (const told of steps) {
        const { loadable, ...step } = told;
        if (loadable?.isLeftOut && isNeeded(told)) {
          step.outcome = await this.#outcomeOf(told, bytes > answerBytesMax);
          bytes += step.outcome.value.length;
        }
        const isLeftOut = loadable?.isLeftOut === true && !isNeeded(told);
        completed.push(loadable && this.#workerLoads ? { ...step, loadable: { ...loadable, isLeftOut } } : step);
      }
      return completed;
    });
  }

  async #outcomeOf({ loadable, outcome }: ToldStep, isFull: boolean): Promise<taskd.Step> {
    const loaded = await this.#link.load!(loadable!.place);
    if (loaded.refusal !== undefined) throw this.#fail(new TaskdError(loaded.refusal.code, loaded.refusal.message));
    const { valueArtifact, app, isBytes } = outcome!;
    let { value } = loaded;
    if (isFull && valueArtifact) {
      const trailer = isBytes ? undefined : trailerOf(value);
      const bytes = sizeOf(value.subarray(0, value.length - (trailer?.length ?? 0)));
      value = attached(standIn(app || this.#app, valueArtifact, bytes), trailer);
    }
    return taskd.Step.create({ ...outcome, value });
  }
}
