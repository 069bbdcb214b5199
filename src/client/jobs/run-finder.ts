import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { type App, appFields, type Schedulers, type Stored } from '../../link/schedulers.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { findRun } from '../../net/wire/methods.js';

const questionsMax = 1_000;

type Found = taskd.FindRunResponse.$Properties;

interface Question {
  readonly stored: Stored;
  readonly deadline: Deadline;
  resolve(found: Found): void;
  reject(error: unknown): void;
}

/**
 * Asks the scheduler which run a stored submission has created or joined. Submissions that the broker has acknowledged
 * together share one call. No question waits for later ones.
 */
export class RunFinder {
  readonly #schedulers: Pick<Schedulers, 'confirm'>;
  /** The questions of the next call, in the order of their offsets. */
  #open: { readonly app: App; readonly questions: Question[] } | undefined;

  constructor(schedulers: Pick<Schedulers, 'confirm'>) {
    this.#schedulers = schedulers;
  }

  find(app: App, stored: Stored, deadline: Deadline): Promise<Found> {
    return new Promise((resolve, reject) => {
      const question = { stored, deadline, resolve, reject };
      if (this.#open?.app === app && mayJoin(this.#open.questions, stored)) {
        this.#open.questions.push(question);
        return;
      }
      const open = (this.#open = { app, questions: [question] });
      // The other submissions of this acknowledgement ask before this callback runs.
      void Promise.resolve().then(() => {
        if (this.#open === open) this.#open = undefined;
        void this.#ask(app, open.questions);
      });
    });
  }

  async #ask(app: App, questions: readonly Question[]): Promise<void> {
    const last = questions.at(-1)!;
    const others = questions.slice(0, -1);
    const earlier = others.map(({ stored }) => stored.offset);
    const request = { ...appFields(app), atLeast: last.stored.offset, earlier };
    try {
      const found = await this.#schedulers.confirm('the submission', app, last.stored, findRun, request, last.deadline);
      if (found.earlier.length === others.length) others.forEach(({ resolve }, i) => void resolve(found.earlier[i]!));
      else for (const question of others) void this.#ask(app, [question]);
      last.resolve(found);
    } catch (error) {
      // Any other error may concern only the last record.
      const concernsAll = isTaskdError(error, ErrorCode.OUTCOME_UNKNOWN, ErrorCode.DATA_REPLACED);
      for (const question of others) {
        if (concernsAll) question.reject(error);
        else void this.#ask(app, [question]);
      }
      last.reject(isTaskdError(error, ErrorCode.NOT_FOUND) ? unknownRun(error) : error);
    }
  }
}

/** `confirm` checks only that a call's last record is still in the log, so all must have been appended with it. */
function mayJoin(questions: readonly Question[], { offset, appendTimestampMs }: Stored): boolean {
  const { stored } = questions.at(-1)!;
  return questions.length < questionsMax && offset > stored.offset && appendTimestampMs === stored.appendTimestampMs;
}

function unknownRun(cause: unknown): TaskdError {
  const message =
    "the submission is stored, but its run's id is unknown: repeat the call with the same idempotency key or debounce key";
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { cause });
}
