/** The tasks of the rooms. Their code notes each signal that it gets. */

import type { Clock } from '../../../../src/runtime/clock.js';
import { worldEpochMs } from '../../../../src/runtime/sim/sim-clock.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import {
  type AnyTasks,
  type DeclaredTask,
  type SignalMessage,
  type TaskContext,
  task,
} from '../../../../src/worker/worker.js';
import type { Dice } from '../features.js';
import type { Ledger } from '../ledger.js';
import { type Contents, type FlowArguments, mailApp, type Place, type Room, replyTo } from './mail.js';

type Context = TaskContext<AnyTasks, unknown, FlowArguments>;
type Message = SignalMessage<Contents> | undefined;

/** Its key is `TASK:ROOM`. */
export function taskOfRoom(room: Room, ledger: Ledger, clock: Clock): DeclaredTask<FlowArguments> {
  return task({
    app: mailApp,
    name: room.name,
    idempotencyKey: (args: FlowArguments) => args.room,
    ...(!room.keepsKey && { idempotencyMs: 0 }),
    retry: { attemptsMax: 20, delaysMs: [200] },
    run: (args: FlowArguments, context) => new Execution(ledger, clock, args, context).run(),
  });
}

class Execution {
  readonly #ledger: Ledger;
  readonly #clock: Clock;
  readonly #args: FlowArguments;
  readonly #context: Context;
  readonly #room: Room;
  /** The same in each execution between two restarts. */
  readonly #dice: Dice;
  #turn = 0;

  constructor(ledger: Ledger, clock: Clock, args: FlowArguments, context: Context) {
    this.#ledger = ledger;
    this.#clock = clock;
    this.#args = args;
    this.#context = context;
    this.#room = ledger.mail.room(args.room);
    this.#dice = this.#room.dice.for(context.runId, args.restarts);
  }

  async run(): Promise<unknown> {
    const [args, { runId, restart }] = [this.#args, this.#context];
    const flow = this.#ledger.mail.flow(runId, this.#room);
    if (args.restarts === 0) flow.first = args;
    flow.restarts = Math.max(flow.restarts, args.restarts);
    const mayGoOn = await this.#read();
    // Signals arrive while the code is about to return, and close the waits that have lost a race.
    await elapse(this.#clock, this.#dice.for('last work').pick(0, 60, 300));
    return mayGoOn && this.#dice.unit('restarts') < 0.6 ? restart({ ...args, restarts: args.restarts + 1 }) : 'over';
  }

  /** Resolves with false if the flow must end. */
  async #read(): Promise<boolean> {
    const { waitFor, sleep } = this.#context;
    const { kind } = this.#room;
    const idleMs = this.#dice.for('idle').pick(0, 200, 1_500);
    const until = new Date(worldEpochMs + this.#args.dueMs);
    const race = (limit: number | Date): Promise<unknown> =>
      Promise.race(
        this.#dice
          .for('order of waits')
          .pick(['a', 'b', ''], ['', 'b', 'a'])
          .map((name) => (name === '' ? sleep('limit', limit) : waitFor(name))),
      );
    if (kind === 'deaf') return false;
    if (kind === 'race') return this.#handle((await race(idleMs + 1)) as Message);
    if (kind === 'chat' || kind === 'brief') {
      for (let left = this.#dice.for('turns').pick(1, 2, 4); left > 0; left--)
        if (!(await this.#handle(await waitFor(['a', 'b'], { timeoutMs: idleMs })))) return false;
      return true;
    }
    // The waits begin at once, just before the deadline, or when all signals are in the inbox.
    const lateMs = this.#dice.for('late').pick(-60_000, -300, 2_500);
    await sleep('late', new Date(until.getTime() + lateMs));
    if (kind === 'vote') await this.#handle((await race(until)) as Message);
    else while (await this.#handle(await waitFor(['a', 'b'], { until })));
    return false;
  }

  /** Resolves with false if the timer has won. */
  async #handle(message: Message): Promise<boolean> {
    const [ledger, { runId, step, setStatus }] = [this.#ledger, this.#context];
    const place = { run: runId, restarts: this.#args.restarts, turn: this.#turn++ };
    this.#note(place, message);
    if (message === undefined) return false;
    const { id, isIgnored } = message.value;
    await step(`handle ${place.turn}`, ({ idempotencyKey }) => {
      const { stepKeys } = ledger.mail;
      if ((stepKeys.get(idempotencyKey) ?? id) !== id) ledger.broken(`restarts: the step for ${id} has an old key`);
      stepKeys.set(idempotencyKey, id);
    });
    await setStatus(id);
    if (ledger.has('failures') && this.#dice.unit(`${id} fails`) < 0.2 && ledger.isFirst(`failure ${id}`))
      throw new Error('503');
    if (isIgnored) return true;
    await message.reply(replyTo(id));
    ledger.mail.letters.get(id)!.isReplied = true;
    return true;
  }

  /** Each place has the same outcome in all executions, and each letter has one place. */
  #note(place: Place, message: Message): void {
    const ledger = this.#ledger;
    const { outcomes, letters } = ledger.mail;
    const [where, id] = [JSON.stringify(place), message?.value.id ?? ''];
    ledger.note(`${this.#room.name} gets ${id || 'no signal'} at ${where}`);
    if ((outcomes.get(where) ?? id) !== id)
      ledger.broken(`mail replays: ${where} had "${outcomes.get(where)}", and now has "${id}"`);
    outcomes.set(where, id);
    ledger.onPromise(false);
    if (message === undefined) return;
    const letter = letters.get(id)!;
    const before = JSON.stringify((letter.place ??= place));
    if (before !== where) ledger.broken(`mail once: ${id} is read at ${before}, and at ${where}`);
    if (letter.room !== this.#room || letter.name !== message.name)
      ledger.broken(`mail once: ${id} has come to ${this.#room.name} as "${message.name}"`);
  }
}
