/** The story of the feature `conversations`: a host begins the talks, sends them signals, and replays the dead ones. */
import { ErrorCode, isTaskdError } from '../../../../src/base/errors.js';
import { finalStates } from '../../../../src/model/run.js';
import { ifNotFound } from '../../erasure/reader.js';
import { roundMs } from '../cluster.js';
import { User } from '../user.js';
import { talkTaskOf } from './flows.js';
import { type Sent, type Talk, talkApps } from './talks.js';

const { CONFLICT, NOT_FOUND, INVALID } = ErrorCode;
const [app] = talkApps;
const remarks = { stop: 2, auction: 7, approvals: 7, window: 0, doomed: 1 };

export class Forum extends User {
  #talks: Promise<unknown> | undefined;

  /** The talks go on beside the other runs. */
  async open(): Promise<void> {
    const { client, ledger } = this;
    for (const each of talkApps) await this.persist(() => client.apps.setLimits(each, {}));
    await this.persist(() => client.budgets.put(app, 'floor', { rate: { count: 1, perMs: 4_000 } }));
    this.#talks = Promise.all([
      ...[...ledger.talks.values()].map((talk) => this.#hold(talk)),
      ledger.has('pause') && this.#pause(),
      ledger.has('split') && this.try(() => client.apps.split('annex', 2), CONFLICT),
    ]);
  }

  async collect(): Promise<void> {
    await this.#talks;
  }

  async #hold(talk: Talk): Promise<void> {
    const { client, ledger } = this;
    const { name, dice, kind } = talk;
    await this.wait((0.2 + dice.unit('time')) * roundMs * 0.7);
    talk.dueMs = Math.round(ledger.nowMs + dice.unit('due') * roundMs);
    const submission = {
      processor: 'talk',
      arguments: { talk: name },
      idempotencyKey: `talk:${name}`,
      idempotencyMs: 0,
    };
    const id = (await this.try(() => client.runs.submit(app, submission)))?.value.id;
    if (id === undefined) return;
    ledger.onPromise(true);
    const cancel = async (): Promise<void> => {
      await this.wait(dice.unit('cancel time') * roundMs);
      talk.isCancelled = true;
      await this.try(() => client.runs.cancel(id), CONFLICT, NOT_FOUND);
    };
    await Promise.all([
      ...Array.from({ length: remarks[kind] }, (_, i) => this.#send(talk, id, i)),
      ledger.has('cancel') && dice.unit('is cancelled') < 0.3 && cancel(),
      this.#awaitEnd(talk, id),
    ]);
    if (talk.view?.state !== 'DEAD' || talk.view.error.includes('bad record')) return;
    if (kind === 'doomed' && talk.got.get('first') !== undefined) await this.#knock(talk);
    talk.isReplayed = true;
    talk.view = undefined;
    const options = talk.isStep && dice.unit('from step') < 0.4 ? { fromStep: 'part' } : {};
    if (options.fromStep || talk.hasUndo || talk.way === 'breaks') {
      talk.got.clear();
      for (const sent of talk.sent.values()) delete sent.place;
    }
    const replay = await this.try(() => client.dead.replay(id, options), NOT_FOUND);
    if (replay !== undefined) await this.#awaitEnd(talk, replay.value.id);
  }

  async #send(talk: Talk, run: string, index: number): Promise<void> {
    const { client, ledger } = this;
    const dice = talk.dice.for('remark', index);
    // Some come in a burst.
    await this.wait(talk.dice.unit(`remark ${dice.for('burst').pick(0, index)}`) * roundMs + dice.unit('delay') * 30);
    const tone = dice
      .for('tone')
      .pick(
        'good',
        'good',
        'rude',
        'bad',
        talk.takesNotes && talk.kind !== 'stop' && talk.kind !== 'approvals' ? 'rare' : 'bad',
      );
    const about = talk.kind === 'approvals' ? dice.for('about').pick('a', 'b', 'c', undefined) : undefined;
    const value = { id: `${talk.name}/${index}`, tone };
    const sent: Sent = { ...value, about, fromMs: ledger.nowMs, toMs: Number.POSITIVE_INFINITY };
    talk.sent.set(sent.id, sent);
    ledger.note(`sends ${JSON.stringify(sent)}`);
    const ask = async (): Promise<void> => {
      try {
        const reply = await client.runs.ask(run, 'say', value, { about });
        if (reply !== sent.id) ledger.broken(`remarks: ${sent.id} has the reply ${reply}`);
        sent.answer = 'reply';
      } catch (error) {
        if ((error as Error).message.includes('how rude')) sent.answer = 'rejected';
        else if (isTaskdError(error, INVALID) && error.message.includes('wrong tone')) sent.answer = 'set aside';
        else throw error;
      }
    };
    const call = (): Promise<unknown> =>
      dice.unit('asks') < 0.4 ? ask() : client.runs.signal(run, 'say', value, { about });
    if (await this.try(call, CONFLICT, NOT_FOUND)) sent.toMs = ledger.nowMs;
  }

  /** A signal for the key of a dead conversation starts no run. */
  async #knock({ name }: Talk): Promise<void> {
    const { client, ledger } = this;
    const options = { idempotencyKey: () => name, idempotencyMs: 0 };
    const value = { id: '', tone: 'bad' };
    if (
      await this.try(
        () => client.signal(talkTaskOf(app, ledger, undefined, options), { talk: name }, 'say', value),
        CONFLICT,
      )
    )
      ledger.broken(`dead conversations: a new run has replaced ${name}`);
    ledger.count('dead conversations');
  }

  async #awaitEnd(talk: Talk, id: string): Promise<void> {
    const { client, ledger } = this;
    for (let calmRounds = 0; ; await this.wait(1_000)) {
      const view = await this.persist(() => client.runs.get(id).catch(ifNotFound));
      if (view === undefined || finalStates.has(view.state)) return void (talk.view = view);
      if (ledger.isCalm(ledger.nowMs) && ++calmRounds === 120)
        ledger.broken(`progress: ${talk.name} in run ${id} is ${view.state}, and waits for ${view.waitsFor}`);
    }
  }

  async #pause(): Promise<void> {
    await this.wait(this.ledger.dice.unit('pause of talks') * roundMs);
    await this.persist(() => this.client.apps.pause(app));
    await this.wait(roundMs);
    await this.persist(() => this.client.apps.resume(app));
  }
}
