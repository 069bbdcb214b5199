/**
 * Reads the output of a run and its descendants, under one cursor.
 *
 * Each run lists its children with numbers, and with its own count of values at that time. The reader *opens* a child at that
 * place, and closes it when it has ended. So the cursor has a row only for each open run, and for the others a count.
 *
 * After it has read a run's page, and before it yields that, the reader catches up with the run's open children. So a child's
 * values come before whatever its parent has done with its result.
 *
 * A position moves only together with the `yield` of its event, so a generator can be dropped at any time, and begun again.
 */
import { onAbort } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import type { Run } from '../../model/run.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { outputPageBytes, outputPageChildren } from '../../model/run-output.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { elapse } from '../../runtime/waiting.js';
import { cursorText, readCursor } from './output-cursor.js';
import { OutputPosition } from './output-position.js';
import type { WaitSources } from './run-lookup.js';
import type { EncodedOutput, OutputPage, WatchStart } from './run-output.js';

type Answer = taskd.ReadOutputResponse;
type Events = AsyncGenerator<EncodedOutput, void, undefined>;

/** Limits the cursor, which must fit in a header. A run without an open child may always open one, or it could never end. */
const openMax = 100;

class OpenRun {
  readonly position: OutputPosition;
  readonly parent: OpenRun | undefined;
  /** Its number in its parent's list. */
  readonly number: number;
  readonly open: Set<OpenRun> = new Set();
  /** The number of the next child to open, and the latest known number of all. */
  child = 0;
  childCount = 0;
  isComplete = false;

  constructor(position: OutputPosition, parent?: OpenRun, number = 0) {
    this.position = position;
    this.parent = parent;
    this.number = number;
  }

  get depth(): number {
    return this.parent === undefined ? 0 : this.parent.depth + 1;
  }

  /** This run and its open descendants, each before its children. */
  get all(): OpenRun[] {
    return [this, ...[...this.open].flatMap((child) => child.all)];
  }
}

/** @internal */
export class OutputTree {
  readonly #sources: WaitSources;
  readonly #run: Run;
  #root: OpenRun;

  constructor(sources: WaitSources, run: Run) {
    this.#sources = sources;
    this.#run = run;
    this.#root = this.#newRoot();
  }

  get cursor(): string {
    const rows = this.#root.all.map(({ depth, number, child, position: { index, offset, phase } }) => [
      depth,
      number,
      child,
      index,
      offset,
      phase,
    ]);
    return cursorText(this.#run, rows, true);
  }

  /** Moves to a cursor. The ids of its runs come from their parents' lists, so it can't lead to any other run. */
  async resume(after: unknown, signal: AbortSignal | undefined): Promise<void> {
    const rows = readCursor(this.#run, after, true);
    const restore = async (run: OpenRun, at: number): Promise<void> => {
      const [, , child, index, offset, phase] = rows[at]!;
      run.position.restore(index!, offset!, phase!);
      run.child = child!;
      const places: number[] = [];
      for (let i = at + 1; i < rows.length && rows[i]![0]! > run.depth; i++)
        if (rows[i]![0] === run.depth + 1) places.push(i);
      if (places.length === 0) return;
      const knownChildren = places.map((i) => rows[i]![1]!);
      if (new Set(knownChildren).size < places.length) throw invalid('the cursor has a child twice: begin without it');
      const answer = await this.#orGone(run, run.position.ask({ knownChildren }, signal));
      if (typeof answer === 'string') return;
      for (const [i, listed] of answer.children.entries()) await restore(this.#open(run, listed), places[i]!);
    };
    await restore((this.#root = this.#newRoot()), 0);
  }

  /** Like `OutputReader.start`. For 'latest', it also moves to the end of each unfinished child. */
  async start(from: WatchStart, signal: AbortSignal | undefined): Promise<number> {
    const start = (run: OpenRun): Promise<Answer> => run.position.start(from, signal, { child: 0 });
    const openUnfinished = async (run: OpenRun, answer: Answer): Promise<void> => {
      run.child = answer.child;
      // Children that are no longer listed must be skipped like values.
      run.position.isNew ||= answer.child < answer.childCount;
      for (const listed of answer.children) {
        if (!this.#hasRoom(run)) {
          run.child = listed.number!;
          return;
        }
        const child = this.#open(run, listed);
        const its = await this.#orGone(child, start(child));
        if (typeof its === 'string') this.#close(child);
        else await openUnfinished(child, its);
      }
    };
    this.#root = this.#newRoot();
    const answer = await start(this.#root);
    await openUnfinished(this.#root, answer);
    return answer.linesOffset;
  }

  /** Yields all that is stored now. */
  async *catchUp(signal: AbortSignal | undefined): Events {
    if (!this.#root.isComplete) yield* this.#read(this.#root, false, signal);
  }

  /** Yields new values until the run has ended. Rejects when `signal` is aborted. */
  async *follow(signal: AbortSignal): Events {
    const stop = new AbortController();
    const forget = onAbort(signal, () => stop.abort(signal.reason));
    const polled = new Set<OpenRun>();
    /** For each poll that has ended, what to do about it. */
    const news: (() => Events)[] = [];
    let wake = (): void => {};
    const poll = async (run: OpenRun): Promise<void> => {
      const { index } = run.position;
      const child = Math.max(run.child, run.childCount);
      polled.add(run);
      // After an error, the read that follows fails with it, or finds that the child is gone.
      const answer = await run.position.poll({ child }, Number.POSITIVE_INFINITY, stop.signal).catch(() => undefined);
      news.push(() => {
        polled.delete(run);
        const isCurrent = index === run.position.index && child === run.child;
        return this.#read(run, false, signal, isCurrent ? answer : undefined);
      });
      wake();
    };
    try {
      while (!this.#root.isComplete) {
        signal.throwIfAborted();
        const all = this.#root.all;
        const unblocked = all.find((run) => run.child < run.childCount && this.#hasRoom(run));
        if (unblocked !== undefined) yield* this.#read(unblocked, false, signal);
        else if (news.length > 0) yield* news.shift()!();
        else {
          for (const run of all) if (!polled.has(run)) void poll(run);
          await new Promise<void>((resolve) => (wake = resolve));
        }
      }
    } finally {
      forget();
      stop.abort();
    }
  }

  /** Like `OutputReader.page`. */
  async page(waitMs: number, signal: AbortSignal | undefined): Promise<OutputPage> {
    const values: EncodedOutput[] = [];
    let bytes = 0;
    for await (const event of this.catchUp(signal)) {
      values.push(event);
      if (event.type === 'output') bytes += event.value.length + event.cursor.length;
      if (bytes >= outputPageBytes) break;
    }
    if (values.length === 0 && waitMs > 0 && (await this.#awaitValue(values, waitMs, signal))) {
      const rest = await this.page(0, signal);
      return { ...rest, values: [...values, ...rest.values] };
    }
    return { values, isComplete: this.#root.isComplete, next: this.cursor };
  }

  /** Adds the next event to `values`. Resolves with false if there is none in time. */
  async #awaitValue(values: EncodedOutput[], waitMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const stop = new AbortController();
    const end = (): void => stop.abort();
    const forget = onAbort(signal, end);
    elapse(this.#sources.clock, waitMs, stop.signal).then(end, end);
    try {
      for await (const event of this.follow(stop.signal)) return values.push(event) > 0;
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    } finally {
      forget();
      end();
    }
    signal?.throwIfAborted();
    return false;
  }

  /** Yields what the run and its descendants have now. If this `isLast`, it closes the run even if that goes on. */
  async *#read(run: OpenRun, isLast: boolean, signal: AbortSignal | undefined, polled?: Answer): Events {
    const { position } = run;
    let first: Answer | undefined;
    for (let given = polled; !run.isComplete; given = undefined) {
      const answer = given ?? (await this.#orGone(run, position.ask({ child: run.child }, signal)));
      if (typeof answer === 'string') {
        this.#close(run);
        if (answer === 'expired') yield { type: 'expired', runId: position.id };
        return;
      }
      first ??= answer;
      const closes = isLast || answer.hasEnded;
      for (const child of [...run.open]) yield* this.#read(child, closes, signal);
      yield* this.#yieldPage(run, answer, closes, signal);
      const goal = answer.hasEnded ? answer : first;
      if (position.index < goal.count || (run.child < goal.childCount && this.#hasRoom(run))) continue;
      if (closes) this.#close(run);
      return;
    }
  }

  /** Yields the values of an answer, and between them those of its children. */
  async *#yieldPage(run: OpenRun, answer: Answer, closes: boolean, signal: AbortSignal | undefined): Events {
    const { position } = run;
    const runId = position.id;
    const hasSkipped = position.enter(answer, answer.child > run.child);
    run.child = answer.child;
    run.childCount = answer.childCount;
    if (hasSkipped) yield { type: 'expired', runId };
    const children = [...answer.children];
    for (const value of [...(answer.values as taskd.OutputValue[]), undefined]) {
      while (children.length > 0 && children[0]!.index! <= position.index && this.#hasRoom(run)) {
        run.child++;
        yield* this.#read(this.#open(run, children.shift()!), closes, signal);
      }
      // The next page of children may come before this value.
      if (children.length === 0 && answer.children.length === outputPageChildren) return;
      if (value !== undefined) yield { ...position.pass(value, () => this.cursor), runId };
    }
    position.leave(answer);
  }

  /** A child that the token may not see is left out, and one that was erased or has left the history has expired. */
  async #orGone(run: OpenRun, answer: Promise<Answer>): Promise<Answer | 'forbidden' | 'expired'> {
    try {
      return await answer;
    } catch (error) {
      if (run.parent === undefined || !isTaskdError(error, ErrorCode.FORBIDDEN, ErrorCode.NOT_FOUND)) throw error;
      return error.code === ErrorCode.FORBIDDEN ? 'forbidden' : 'expired';
    }
  }

  #newRoot(): OpenRun {
    return new OpenRun(new OutputPosition(this.#sources, this.#run.id));
  }

  #hasRoom(run: OpenRun): boolean {
    return run.open.size === 0 || this.#root.all.length <= openMax;
  }

  #open(parent: OpenRun, { shard, run, number }: taskd.OutputChild.$Properties): OpenRun {
    const id = formatRunId(shard ?? parseRunId(parent.position.id).shard, run!);
    const child = new OpenRun(new OutputPosition(this.#sources, id), parent, number!);
    parent.open.add(child);
    return child;
  }

  #close(run: OpenRun): void {
    for (const each of run.all) each.isComplete = true;
    run.parent?.open.delete(run);
  }
}
