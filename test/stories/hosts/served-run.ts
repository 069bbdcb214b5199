/** One story on a server: submits its run, performs its events, and reads its ending, all through the client. */
import { AskRejected, type TaskdClient, TaskdError } from '../../../src/client/client.js';
import { poll } from '../../support/poll.js';
import type { Ending, Play } from '../check.js';
import { Notes } from '../notes.js';
import { type Code, type Event, hourMs, type Signal, uses } from '../story.js';

/** After this time, a run that should end or be held counts as stuck. Its story fails, and the others go on. */
export const stuckMs = 30_000;

export class ServedRun {
  readonly play: Play;
  readonly #client: TaskdClient;
  readonly #killWorker: () => Promise<void>;
  readonly #notes: Notes;
  readonly #coming: Map<number, Event>;
  readonly #refused: string[] = [];
  readonly #replies: unknown[] = [];
  /** Signals go to the first id, also after a replay. */
  #firstId = '';
  #id = '';

  constructor(play: Play, client: TaskdClient, killWorker: () => Promise<void>) {
    this.play = play;
    this.#client = client;
    this.#killWorker = killWorker;
    this.#notes = new Notes(play.script.notes);
    this.#coming = new Map(play.script.events.entries());
  }

  async submit(): Promise<void> {
    const { script } = this.play;
    const key = uses(script.events, 'starts') ? { idempotencyKey: script.notes, idempotencyMs: 0 } : {};
    this.#id = this.#firstId = (await this.#client.runs.submit('stories', { ...this.#work(script.code), ...key })).id;
  }

  #work(code: Code) {
    const { story, processor, script } = this.play;
    const limit = story.finishHours === undefined ? {} : { finishWithinMs: story.finishHours * hourMs };
    return {
      processor,
      arguments: { ...script, code },
      ...limit,
      retry: { attemptsMax: story.attempts ?? 1, delaysMs: [1] },
    };
  }

  /** Performs the events for which a step is waiting. */
  async duringSteps(): Promise<void> {
    await this.#happen((event) => 'during' in event && this.#notes.count('did', event.during) > 0);
  }

  /** Call this while no run executes. Returns true if an event was due. */
  atRest(hour: number): Promise<boolean> {
    return this.#happen((event) =>
      'waitingAt' in event ? this.#notes.count('reached', event.waitingAt) > 0 : 'hour' in event && event.hour === hour,
    );
  }

  losesAnswerTo(requests: string): Promise<boolean> {
    return this.#happen(async (event) => {
      if (!('loseAnswer' in event && requests.includes(event.loseAnswer))) return false;
      return (await this.#client.runs.steps(this.#id)).some(({ name }) => name === event.loseAnswer);
    });
  }

  async hasEnded(): Promise<boolean> {
    return ['SUCCEEDED', 'DEAD', 'CANCELLED', 'TIMED_OUT'].includes((await this.#client.runs.get(this.#id)).state);
  }

  async ending(): Promise<Ending> {
    const { runs } = this.#client;
    const { expect } = this.play.story;
    let shown: { value: unknown; passage: number }[] = [];
    const log: string[] = [];
    const isWatched = uses(expect, 'output', 'log', 'warnings', 'warnsOf') && (await this.hasEnded());
    for await (const event of isWatched ? runs.watch(this.#id) : []) {
      if (event.type === 'output') shown.push(event);
      if (event.type === 'discard') shown = shown.filter(({ passage }) => passage !== event.passage);
      if (event.type === 'log') log.push(event.text);
    }
    const children: Record<string, string> = {};
    for (const name of Object.keys(expect.children ?? {}))
      children[name] = (await runs.get(await this.#childOf(name))).state;
    const {
      state,
      value: result,
      error,
      attempt,
      status,
      unreadSignals = 0,
      restarts = 0,
      isUndoIncomplete = false,
    } = await runs.get(this.#id);
    return {
      state,
      isUndoIncomplete,
      result,
      error,
      attempt,
      status,
      unreadSignals,
      restarts,
      replies: (await this.hasEnded()) ? await Promise.all(this.#replies) : [],
      children,
      log,
      output: shown.map(({ value }) => value),
      refused: this.#refused,
    };
  }

  /** Performs the first event that is due. */
  async #happen(isDue: (event: Event) => boolean | Promise<boolean>): Promise<boolean> {
    for (const [index, event] of this.#coming) {
      if (!(await isDue(event)) || !this.#coming.delete(index)) continue;
      await this.#perform(event).catch((error: unknown) => {
        this.#refused.push(error instanceof TaskdError ? error.codeName : String(error));
      });
      this.#notes.add('happened', index);
      return true;
    }
    return false;
  }

  async #perform(event: Event): Promise<void> {
    const { runs, dead } = this.#client;
    if ('isHeld' in event) await this.#held();
    if ('signal' in event) await this.#signal(event);
    else if ('replay' in event) {
      const { fromStep, code } = event;
      const script = code && JSON.parse(Buffer.from((await runs.get(this.#id)).arguments).toString());
      this.#id = (await dead.replay(this.#id, { fromStep, ...(code && { arguments: { ...script, code } }) })).id;
    } else if ('child' in event) {
      const id = await this.#childOf(event.child);
      if (event.is === 'replayed') await dead.replay(id);
      else if (event.is === 'purged') await dead.purge(id);
      else await runs.cancel(id);
    } else if ('cancel' in event) await runs.cancel(this.#id, event.force === undefined ? {} : { force: event.force });
    else if ('killWorker' in event) await this.#killWorker();
  }

  /** A held run is woken now and then, to try a worker again. Rejects if the run doesn't come to rest as a held one. */
  async #held(): Promise<void> {
    const stuck = AbortSignal.timeout(stuckMs);
    await poll(async () => {
      if (stuck.aborted || (await this.hasEnded())) throw new Error('the run is not held');
      return (await this.#client.runs.get(this.#id)).waitReason?.code === 'mismatch';
    });
  }

  async #signal({ signal, value = signal, about, idempotencyKey, asks, starts }: Signal): Promise<void> {
    const { runs } = this.#client;
    if (starts !== undefined) {
      const run = { app: 'stories', idempotencyKey: this.play.script.notes };
      await runs.signal(run, signal, value, { submit: { ...this.#work(starts), idempotencyMs: 0 } });
      return;
    }
    // A repetition with the same key shows when the signal of an ask is stored.
    const key = asks ? `ask ${this.#replies.length}` : idempotencyKey;
    const options = { about, ...(key !== undefined && { idempotencyKey: key }) };
    const refused = (error: TaskdError | AskRejected): unknown => {
      if (error instanceof AskRejected) return 'rejected';
      return error.codeName === 'CONFLICT' ? null : String(error);
    };
    if (asks) this.#replies.push(runs.ask(this.#firstId, signal, value, options).catch(refused));
    await runs.signal(this.#firstId, signal, value, options);
  }

  async #childOf(call: string): Promise<string> {
    return (await this.#client.runs.steps(this.#id)).find(({ name }) => name === call)!.child!.runId!;
  }
}
