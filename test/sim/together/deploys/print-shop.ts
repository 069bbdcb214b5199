/**
 * The story of the feature `deploys`. A shop deploys a new release under load, one process at a time. Both releases run
 * side by side, and processes of both restart. Then the shop completes the deploy, or rolls it back.
 */
import { ErrorCode } from '../../../../src/base/errors.js';
import type { TaskdClient } from '../../../../src/client/client.js';
import { finalStates } from '../../../../src/model/run.js';
import { absenceMs } from '../../../../src/roles/scheduler/core/tables/tasks/ranks.js';
import type { Clock } from '../../../../src/runtime/clock.js';
import { ifNotFound } from '../../erasure/reader.js';
import type { Dice } from '../features.js';
import type { Ledger } from '../ledger.js';
import { User } from '../user.js';
import { type Fleet, fleetSize } from './fleet.js';
import { app, type Release, releasesOf, type TaskName, taskOf } from './releases.js';
import { checkBacklog, checkRefusals, type Placed } from './rules.js';

const indexes = Array.from({ length: fleetSize }, (_, i) => i);
/** No release accepts it. */
const unknownFormat = 9;
const ownAttemptsMax = 4;

export class PrintShop extends User {
  readonly #fleet: Fleet;
  readonly #dice: Dice;
  readonly #old: Release;
  readonly #new: Release;
  /** The release that is left in the end. */
  readonly #last: Release;
  readonly #placed: Placed[] = [];
  #orders = 0;
  #deployed: Promise<void> | undefined;

  constructor(client: TaskdClient, ledger: Ledger, clock: Clock, fleet: Fleet) {
    super(client, ledger, clock);
    this.#fleet = fleet;
    this.#dice = ledger.dice.for('deploys');
    [this.#old, this.#new] = releasesOf(this.#dice);
    this.#last = this.#dice.for('rollback').pick(this.#old, this.#new);
    ledger.note(`the releases are ${JSON.stringify([this.#old, this.#new])}, and the ${this.#last.name} one stays`);
  }

  /** Starts the old release, and makes a backlog. The deploy then goes on beside the other runs. */
  async open(): Promise<void> {
    const { client, ledger } = this;
    await Promise.all(indexes.map((index) => this.#replace(index, this.#old)));
    await this.persist(() => client.jobs.pause(app, 'old-only'));
    await this.persist(() => client.apps.pause(app, { processor: 'bind' }));
    const splitMs = this.#dice.for('split').pick(0, 0, 1_500);
    const split = () => this.try(() => client.apps.split(app, 2), ErrorCode.CONFLICT);
    if (ledger.has('split') && splitMs === 0) await split();
    else if (ledger.has('split')) void this.wait(splitMs).then(split);
    await Promise.all(Array.from({ length: 14 }, () => this.#order('bind')));
    this.#deployed = this.#deploy();
  }

  /** Waits until only one release has run for long enough, and checks that it holds. */
  async collect(): Promise<void> {
    const { client, ledger } = this;
    await this.#deployed;
    const calmMs = () => Math.max(0, ...ledger.troubles.map(({ toMs }) => toMs), ...ledger.takeoversMs);
    const sinceMs = ledger.nowMs;
    // A new owner waits for the workers of the other release.
    const settlingMs = absenceMs + 2_000;
    while (ledger.nowMs < Math.max(sinceMs, calmMs()) + settlingMs) await this.wait(1_000);
    await this.#expect(this.#last, [this.#last], () => true);
    await this.#fleet.shipments.collect(this.#last);
    const resumedMs = ledger.nowMs;
    await this.persist(() => client.apps.resume(app, { processor: 'bind' }));
    for (const run of this.#placed) await this.#read(run);
    const backlog = this.#placed.filter(({ task }) => task === 'bind');
    for (const text of checkRefusals(ledger, this.#fleet, this.#placed)) ledger.broken(text);
    if (calmMs() < resumedMs) for (const text of checkBacklog(this.#fleet, backlog, this.#last)) ledger.broken(text);
    ledger.count(this.#last === this.#old ? 'rollbacks' : 'deploys');
  }

  async #deploy(): Promise<void> {
    const dice = this.#dice;
    const both = [this.#new, this.#old];
    // A cut connection counts as a rollback.
    const isSure = (): boolean => this.ledger.isCalm();
    await this.#underLoad(this.#replace(0, this.#new));
    let current = this.#new;
    await this.#expect(current, both, isSure);
    for (const [turn, pauseMs] of dice
      .for('turns')
      .pick([0, 500], [500, 2_000, 0], [0, absenceMs + 2_000])
      .entries()) {
      await this.wait(pauseMs);
      const index = dice.for('restart', turn).pick(...indexes);
      await this.#underLoad(this.#replace(index, index === 0 ? this.#new : this.#old));
      if (index === 0) current = this.#old;
      await this.#expect(current, both, isSure);
    }
    for (const index of this.#last === this.#old ? [0] : indexes.slice(1))
      await this.#underLoad(this.#replace(index, this.#last));
  }

  async #underLoad(change: Promise<void>): Promise<void> {
    const orders = async (): Promise<void> => {
      for (let i = 0; i < 4; i++, await this.wait(400))
        await Promise.all([this.#order('print'), this.#fleet.shipments.order()]);
    };
    await Promise.all([change, orders()]);
  }

  async #replace(index: number, release: Release): Promise<void> {
    const fleet = this.#fleet;
    fleet.end(index, this.#dice.for('way', fleet.lives.length).pick('drain', 'drain', 'kill'));
    while (fleet.isRunning(index)) await this.wait(100);
    const life = fleet.start(index, release);
    while (life.fromMs > this.ledger.nowMs) await this.wait(100);
  }

  /** Submits with the task of one of the releases, or by name. */
  async #order(task: TaskName): Promise<void> {
    const { client, ledger } = this;
    const number = ++this.#orders;
    const dice = this.#dice.for('order', number);
    const release = dice.for('way').pick(this.#old, this.#new, undefined);
    const formats = (release?.formats[task] ?? [1, 1, 2, 2, unknownFormat]).filter(
      (format) => task === 'print' || this.#last.formats.bind.includes(format),
    );
    const [format, customer] = [dice.for('format').pick(...formats), dice.for('customer').pick('a', 'b')];
    const order = { number, format, customer, fails: task === 'bind' && dice.unit('fails') < 0.25 };
    const attemptsMax = dice.unit('own') < 0.25 ? ownAttemptsMax : undefined;
    const own = attemptsMax === undefined ? {} : { retry: { attemptsMax, delaysMs: [100] } };
    const answer = await this.try<{ id: string }>(() =>
      release === undefined
        ? client.runs.submit(app, { processor: task, arguments: order, ...own })
        : client.submit(taskOf(release, task), order, own),
    );
    if (answer === undefined) return;
    ledger.note(`run ${answer.value.id} is ${JSON.stringify({ task, by: release?.name ?? 'name', order, own })}`);
    ledger.onPromise(true);
    this.#placed.push({ id: answer.value.id, task, order, attemptsMax });
  }

  async #expect(
    { name, attemptsMax, everyMs, hasJobSet }: Release,
    connected: readonly Release[],
    isSure: () => boolean,
  ): Promise<void> {
    const { client, ledger } = this;
    const { settings } = await this.persist(() => client.tasks.get(app, 'print'));
    const jobs = await this.persist(() => client.jobs.list(app));
    if (!isSure()) return;
    if (settings.attemptsMax !== attemptsMax) ledger.broken(`deploys: the ${name} release's task doesn't hold`);
    const shown = jobs.map((job) => `${job.name} ${job.everyMs ?? job.paused}`).join();
    const own = (hasJobSet ? connected : [{ name }]).map((each) => `${each.name}-only ${each.name === 'old'}`);
    if (shown !== `${own},tick ${everyMs}`) ledger.broken(`deploys: the ${name} release's jobs don't hold: ${shown}`);
  }

  async #read(run: Placed): Promise<void> {
    for (let rounds = 0; ; rounds++, await this.wait(1_000)) {
      const view = await this.persist(() => this.client.runs.get(run.id).catch(ifNotFound));
      if (view === undefined || finalStates.has(view.state)) return void (run.view = view);
      if (rounds === 60) this.ledger.broken(`progress: run ${run.id} is ${view.state}, and waits for ${view.waitsFor}`);
    }
  }
}
