/** Plays stories with `runProcessor`. As on a test server, the clock moves an hour at a time, between the events. */
import type { TaskdError } from '../../../src/client/client.js';
import { type AttemptOptions, type MailboxOutcome, runProcessor, type TestRun } from '../../../src/worker/testing.js';
import { poll } from '../../support/poll.js';
import type { Ending, Host, Play } from '../check.js';
import { Notes } from '../notes.js';
import { type Event, hourMs, hoursMax, type Signal, type Story, uses } from '../story.js';
import flow, { processorOptions } from './flow.js';

const pollMs = 50;

export const nodeKit: Host = (plays) => Promise.all(plays.map((play) => new KitRun(play).ending()));

class KitRun {
  readonly #play: Play;
  readonly #notes: Notes;
  readonly #coming: Map<number, Event>;
  /** In the order in which they were sent. */
  readonly #signals: Signal[] = [];
  readonly #refused: string[] = [];
  readonly #children: Record<string, string> = {};
  #log: string[] = [];
  #shown: { value: unknown; passage: number }[] = [];

  constructor(play: Play) {
    this.#play = play;
    this.#notes = new Notes(play.script.notes);
    this.#coming = new Map(play.script.events.entries());
  }

  async ending(): Promise<Ending> {
    const { story, script } = this.#play;
    const processor = story.option === undefined ? flow : { run: flow, ...processorOptions[story.option] };
    const ended = await runProcessor(processor, script, {
      attemptsMax: story.attempts ?? 1,
      finishWithinMs: story.finishHours && story.finishHours * hourMs,
      children: { flow },
      ...budgetsOf(story),
      drive: (run) => this.#drive(run),
      onLog: (text) => this.#log.push(text),
      onOutput: (value, { passage }) => this.#shown.push({ value, passage }),
      onDiscard: (passage) => (this.#shown = this.#shown.filter((each) => each.passage !== passage)),
    }).catch((error: unknown) => ({ outcome: 'rejected' as const, error, attempt: 0, isUndoIncomplete: false }));
    const { status, unreadSignals = 0, restarts = 0, replies = [] } = ended as MailboxOutcome;
    const replyTo = (index: number): unknown => {
      const reply = replies.find(({ signal }) => signal === index);
      return reply?.error ? 'rejected' : (reply?.value ?? null);
    };
    return {
      state: ended.outcome === 'failed' ? 'DEAD' : ended.outcome.toUpperCase().replace('-', '_'),
      ...(ended.outcome === 'succeeded' ? { result: ended.value } : { error: String(ended.error) }),
      isUndoIncomplete: ended.isUndoIncomplete ?? false,
      attempt: ended.attempt!,
      status,
      unreadSignals,
      restarts,
      replies: this.#signals.flatMap(({ asks }, index) => (asks ? [replyTo(index)] : [])),
      children: this.#children,
      refused: this.#refused,
      output: this.#shown.map(({ value }) => value),
      log: this.#log,
    };
  }

  async #drive(run: TestRun): Promise<void> {
    const { story } = this.#play;
    const notes = this.#notes;
    let isOver = false;
    const watching = poll(async () => {
      await this.#happen(run, (event) => 'during' in event && notes.count('did', event.during) > 0);
      return isOver;
    });
    try {
      await run.advance(0);
      // The kit doesn't know of work outside steps, so `advance` doesn't wait for it. Meanwhile, time passes as usual.
      const hasEnded = (): Promise<boolean> =>
        run.advance(pollMs).then(() => ['SUCCEEDED', 'DEAD'].includes(run.state));
      if (uses(story, 'work')) await poll(hasEnded, pollMs);
      for (let hour = 0; hour < hoursMax; hour++) {
        const isDue = (event: Event): boolean =>
          'waitingAt' in event ? notes.count('reached', event.waitingAt) > 0 : 'hour' in event && event.hour === hour;
        while (await this.#happen(run, isDue)) await run.advance(0);
        await run.advance(hourMs);
      }
      for (const name of Object.keys(story.expect.children ?? {})) this.#children[name] = run.child(name).state;
    } finally {
      isOver = true;
      await watching;
    }
  }

  /** Performs the first event that is due. */
  async #happen(run: TestRun, isDue: (event: Event) => boolean): Promise<boolean> {
    const [index, event] = [...this.#coming].find(([, each]) => isDue(each)) ?? [];
    if (index === undefined) return false;
    this.#coming.delete(index);
    await this.#perform(run, event!).catch((error: TaskdError) => this.#refused.push(error.codeName ?? String(error)));
    this.#notes.add('happened', index);
    return true;
  }

  async #perform(run: TestRun, event: Event): Promise<void> {
    const { script } = this.#play;
    if ('signal' in event) {
      const { signal, value = signal, about, idempotencyKey, starts } = event;
      this.#signals.push(event);
      await run.signal(signal, value, {
        about,
        idempotencyKey,
        submit: starts && { arguments: { ...script, code: starts } },
      });
    } else if ('replay' in event) {
      await run.replay({ fromStep: event.fromStep, ...(event.code && { arguments: { ...script, code: event.code } }) });
      // A story's log and output are those of the new run.
      [this.#log, this.#shown] = [[], []];
    } else if ('child' in event) {
      const child = run.child(event.child);
      await (event.is === 'replayed' ? child.replay() : event.is === 'purged' ? child.purge() : child.cancel());
    } else if ('cancel' in event) await run.cancel({ force: event.force });
    else if ('killWorker' in event) run.killWorker();
  }
}

function budgetsOf({ budgets }: Story): Pick<AttemptOptions, 'budgets'> {
  if (budgets === undefined) return {};
  const limits = Object.entries(budgets).map(([name, { hours }]) => [
    name,
    { rate: { count: 1, perMs: hours * hourMs } },
  ]);
  return { budgets: { ample: { rate: { count: 1e6, perMs: 1_000 } }, ...Object.fromEntries(limits) } };
}
