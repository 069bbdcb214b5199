/** The story of the feature `undo`: an agency submits the trips, stops some of them, and replays the dead ones. */
import { ErrorCode } from '../../../../src/base/errors.js';
import { deadStates, finalStates, runStates } from '../../../../src/model/run.js';
import { ifNotFound } from '../../erasure/reader.js';
import { roundMs } from '../cluster.js';
import type { Dice } from '../features.js';
import { User } from '../user.js';
import type { Trip } from './books.js';
import { tripProcessor } from './flows.js';
import { type Plan, tripApps } from './plans.js';

const { CONFLICT, NOT_FOUND } = ErrorCode;
const states = runStates.filter((state) => !finalStates.has(state));
/** Enough to finish an undoing, and then to begin again. */
const replaysMax = 3;

type Stop = 'cancel' | 'cancel twice' | 'force' | 'cancel, then force' | 'erase';

export class Agency extends User {
  #journeys: Promise<unknown> | undefined;

  /** Resolves when the trips have begun to be submitted. They go on beside the other runs. */
  async open(): Promise<void> {
    const { client, ledger } = this;
    for (const app of tripApps) await this.persist(() => client.apps.setLimits(app, {}));
    this.#journeys = Promise.all([
      ...ledger.books.roots.map((plan) => this.#arrange(plan)),
      ledger.has('pause') && this.#pause(),
      ledger.has('split') && this.try(() => client.apps.split('travel', 2), CONFLICT),
    ]);
  }

  /** Waits until all trips have ended, and reads them. */
  async collect(): Promise<void> {
    const { client, ledger } = this;
    await this.#journeys;
    // A submission or a replay whose call has failed may still arrive.
    while (!ledger.isCalm(ledger.nowMs)) await this.wait(1_000);
    for (const app of [...tripApps, ...tripApps])
      while ((await this.persist(() => client.runs.list(app, { states }))).length > 0) await this.wait(1_000);
    for (const trip of ledger.books.trips.values()) await this.#read(trip);
  }

  async #arrange(plan: Plan): Promise<void> {
    const { client, ledger } = this;
    await this.wait(plan.dice.unit('time') * roundMs);
    const submission = { ...plan.settings, processor: tripProcessor, arguments: { plan: plan.name, lap: 0 } };
    let answer: { value: { id: string } } | undefined = await this.try(() => client.runs.submit(plan.app, submission));
    for (let replays = 0; answer !== undefined; replays++) {
      const trip = ledger.books.trip(answer.value.id, plan);
      const dice = plan.dice.for('run', replays);
      ledger.note(`run ${trip.id} is ${replays === 0 ? plan.name : `replay ${replays} of ${plan.name}`}`);
      ledger.onPromise(true);
      if (dice.unit('is stopped') < (replays === 0 ? 0.5 : 0.2)) await this.#stop(trip, dice);
      do await this.wait(1_000);
      while (await this.#read(trip));
      const isDead = trip.view !== undefined && deadStates.includes(trip.view.state);
      if (!isDead || replays === replaysMax || dice.unit('is replayed') < 0.2) return;
      answer = await this.try(() => client.dead.replay(trip.id), CONFLICT, NOT_FOUND);
    }
  }

  /** Stops the trip, or sometimes one of its descendants. */
  async #stop(top: Trip, dice: Dice): Promise<void> {
    const { client, ledger } = this;
    await this.wait(dice.unit('time') ** 2 * 2_000);
    const below = [...ledger.books.trips.values()].filter(({ plan }) => plan.name.startsWith(`${top.plan.name}/`));
    const trip = (dice.unit('below') < 0.25 && below.at(-1)) || top;
    const stop = dice.pick<Stop>(
      'cancel',
      'cancel',
      'cancel twice',
      'cancel twice',
      'force',
      'cancel, then force',
      'erase',
    );
    if (stop.startsWith('cancel')) await this.#cancel(trip);
    if (stop === 'cancel') return;
    await this.wait(dice.for('again').pick(0, 100, 500));
    if (stop === 'cancel twice') return this.#cancel(trip);
    ledger.books.note(trip.plan, stop === 'erase' ? 'erase' : 'force');
    ledger.note(`${stop} run ${trip.id}`);
    const call = (): Promise<unknown> =>
      stop === 'erase'
        ? client.runs.erase(trip.id, { withUndoIncomplete: true })
        : client.runs.cancel(trip.id, { force: true });
    await this.try(call, CONFLICT, NOT_FOUND);
  }

  async #cancel(trip: Trip): Promise<void> {
    const { client, ledger } = this;
    ledger.books.note(trip.plan, 'cancel');
    ledger.note(`cancels run ${trip.id}`);
    const answer = await this.try(() => client.runs.cancel(trip.id), CONFLICT, NOT_FOUND);
    if (answer?.value.state === 'CANCELLING' && answer.value.hasUndo) trip.stoppedMs ??= ledger.nowMs;
  }

  /** Resolves with true if the run is unfinished. */
  async #read(trip: Trip): Promise<boolean> {
    // The rules are about a run as it has ended, and `get` shows what its replays have undone since.
    const view = await this.persist(() => this.client.runs.find(trip.id).catch(ifNotFound));
    if (view === undefined) return false;
    if (!finalStates.has(view.state)) {
      this.ledger.note(`run ${trip.id} is ${view.state}, and waits for ${view.waitsFor}`);
      return true;
    }
    this.ledger.note(`run ${trip.id} is ${view.state}: ${view.error}`);
    if (trip.view !== undefined && trip.view.isUndoIncomplete !== view.isUndoIncomplete)
      this.ledger.broken(`final states: isUndoIncomplete of run ${trip.id} is now ${view.isUndoIncomplete}`);
    trip.view = view;
    return false;
  }

  async #pause(): Promise<void> {
    const app = this.ledger.dice.for('paused trips').pick(...tripApps);
    await this.wait(this.ledger.dice.unit('pause of trips') * roundMs);
    await this.persist(() => this.client.apps.pause(app));
    await this.wait(roundMs / 2);
    await this.persist(() => this.client.apps.resume(app));
  }
}
