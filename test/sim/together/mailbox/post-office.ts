/** The story of the feature `mailbox`: two senders write to the rooms, and an operator gets in their way. */
import { ErrorCode } from '../../../../src/base/errors.js';
import { finalStates, runStates } from '../../../../src/model/run.js';
import { all, ifNotFound } from '../../erasure/reader.js';
import { roundMs } from '../cluster.js';
import { User } from '../user.js';
import { mailApp } from './mail.js';
import type { Sender } from './sender.js';

const { CONFLICT, NOT_FOUND } = ErrorCode;
const states = runStates.filter((state) => !finalStates.has(state));
/** The senders go on until most faults have struck. */
const sendingMs = 2 * roundMs;

export class PostOffice extends User {
  async act(senders: readonly Sender[]): Promise<void> {
    const { client, ledger } = this;
    await this.persist(() => client.apps.setLimits(mailApp, {}));
    ledger.mail.dueMs = Math.round(ledger.nowMs + (0.15 + 0.6 * ledger.dice.unit('mail is due')) * sendingMs);
    await Promise.all([
      ...senders.map((sender, i) => sender.send(`sender-${i + 1}`, sendingMs)),
      ledger.has('pause') && this.#pause(),
      ledger.has('cancel') && this.#cancel(),
      ledger.has('split') && this.try(() => client.apps.split(mailApp, 2), CONFLICT),
    ]);
  }

  /** Waits until all flows have ended, and reads them. */
  async collect(): Promise<void> {
    const { client, ledger } = this;
    // A signal whose call has failed may still arrive.
    while (!ledger.isCalm(ledger.nowMs)) await this.wait(1_000);
    while ((await this.persist(() => client.runs.list(mailApp, { states }))).length > 0) await this.wait(1_000);
    for (const [id, flow] of ledger.mail.flows) {
      flow.view = await this.persist(() => client.runs.get(id).catch(ifNotFound));
      if (!flow.view?.unreadSignals) continue;
      const lines = await this.persist(() => all(client.runs.logs(id)).catch(ifNotFound));
      flow.log = lines?.map(({ text }) => text).join('\n');
    }
  }

  /** Signals and timers pile up while no worker gets the runs. */
  async #pause(): Promise<void> {
    await this.wait(this.ledger.dice.unit('mail pause') * roundMs);
    await this.persist(() => this.client.apps.pause(mailApp));
    await this.wait(roundMs);
    await this.persist(() => this.client.apps.resume(mailApp));
  }

  async #cancel(): Promise<void> {
    const { client, ledger } = this;
    await this.wait(ledger.dice.unit('mail cancel') * sendingMs);
    const id = [...ledger.mail.flows.keys()].at(-1);
    if (id !== undefined) await this.try(() => client.runs.cancel(id), CONFLICT, NOT_FOUND);
  }
}
