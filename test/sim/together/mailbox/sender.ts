/** Sends signals to the rooms, and notes what the calls end with. */
import { ErrorCode, isTaskdError } from '../../../../src/base/errors.js';
import type { TaskdClient } from '../../../../src/client/client.js';
import type { Clock } from '../../../../src/runtime/clock.js';
import type { Dice } from '../features.js';
import type { Ledger } from '../ledger.js';
import { User } from '../user.js';
import { taskOfRoom } from './flows.js';
import { type Contents, type Letter, mailApp, type Room } from './mail.js';

const { CONFLICT, NOT_FOUND } = ErrorCode;
/** A value of this size is stored as an artifact. */
const largeBytes = 70_000;

/** `by key` can't start a run. `signal, then ask` sends the same signal twice. */
type Way = 'signal' | 'by key' | 'ask' | 'signal, then ask';

export class Sender extends User {
  readonly #clock: Clock;

  constructor(client: TaskdClient, ledger: Ledger, clock: Clock) {
    super(client, ledger, clock);
    this.#clock = clock;
  }

  /** Sends a few bursts to each room within about `ms`. It awaits a burst before the next, but not its single calls. */
  async send(name: string, ms: number): Promise<void> {
    const write = async (room: Room): Promise<void> => {
      for (let burst = 0; burst < 3; burst++) {
        const dice = room.dice.for(name, burst);
        await this.wait(dice.unit('time') ** 2 * ms * 0.7);
        const letters: Letter[] = [];
        await Promise.all(
          Array.from({ length: dice.pick(1, 1, 3) }, (_, i) =>
            this.#post(room, `${room.name}/${name}/${burst}.${i}`, dice.for(i), letters),
          ),
        );
      }
    };
    await Promise.all(this.ledger.mail.rooms.map(write));
  }

  async #post(room: Room, id: string, dice: Dice, burst: Letter[]): Promise<void> {
    const { ledger } = this;
    // A clock that jumps can end the time of a key.
    const hasKey = !ledger.has('wrong clocks') && dice.unit('has key') < 0.7;
    const way = dice.for('way').pick<Way>('signal', 'signal', 'by key', 'ask', hasKey ? 'signal, then ask' : 'ask');
    const letter: Letter = {
      ...{ id, room, name: dice.for('name').pick('a', 'b'), canStart: way !== 'by key', fate: 'unknown' },
      ...{ fromMs: ledger.nowMs, toMs: Number.POSITIVE_INFINITY, follows: [...burst] },
    };
    ledger.mail.letters.set(id, letter);
    burst.push(letter);
    const isLarge = ledger.has('large values') && dice.unit('large') < 0.2;
    const value = { id, isIgnored: dice.unit('ignored') < 0.2, padding: '.'.repeat(isLarge ? largeBytes : 0) };
    const options = hasKey ? { idempotencyKey: id } : {};
    let isInDoubt = false;
    for (const each of way === 'signal, then ask' ? (['signal', 'ask'] as const) : [way]) {
      while (!(await this.try(() => this.#call(each, letter, value, options, isInDoubt)))) {
        // A repetition may come after the rest of its burst.
        for (const other of burst) other.follows = other.follows.filter((earlier) => earlier !== letter);
        if (!hasKey) return;
        isInDoubt = true;
        await this.wait(500);
      }
      if (letter.fate !== 'accepted') return;
      await this.wait(dice.for('second call').pick(0, 1_000));
    }
  }

  /** Rejects if a fault leaves the outcome open. */
  async #call(
    way: Exclude<Way, 'signal, then ask'>,
    letter: Letter,
    value: Contents,
    options: { idempotencyKey?: string },
    isInDoubt: boolean,
  ): Promise<void> {
    const { client, ledger } = this;
    const { id, room, name } = letter;
    const task = taskOfRoom(room, ledger, this.#clock);
    const args = { room: room.name, sentWith: id, dueMs: ledger.mail.dueMs, restarts: 0 };
    const key = { app: mailApp, idempotencyKey: `${room.name}:${room.name}` };
    ledger.note(`sends ${id} as "${name}" with ${way}`);
    try {
      if (way === 'by key') await client.runs.signal(key, name, value, options);
      else if (way === 'ask') letter.answer = { reply: await client.ask(task, args, name, value, options) };
      else ledger.mail.flow((await client.signal(task, args, name, value, options)).id, room);
    } catch (error) {
      if (!isTaskdError(error, CONFLICT) && !(way === 'by key' && isTaskdError(error, NOT_FOUND))) throw error;
      ledger.note(`${id} is refused: ${error.message}`);
      // An ask has the same code if its signal was accepted, and no reply can come.
      if (way === 'ask') letter.answer = 'no reply';
      else if (!isInDoubt) letter.fate = 'refused';
      if (way !== 'ask' || room.keepsKey) return;
    }
    ledger.note(`${id} is accepted`);
    Object.assign(letter, { fate: 'accepted', toMs: Math.min(letter.toMs, ledger.nowMs) });
    ledger.onPromise(true);
  }
}
