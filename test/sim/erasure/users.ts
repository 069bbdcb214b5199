/** The clients of the world `erasure`. Their plans outlive their processes, as if they were kept in a database. */
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimProcess } from '../../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { copyFolder } from '../replicas/disks.js';
import { apps, marker, markersIn, newOrder, type Order, submit } from './orders.js';
import { Reader } from './reader.js';

const retentionMs = 60_000;
/** Longer than a worker keeps a report or a log line once the faults have ended. */
const quietMs = 3_000;
/** Only the submission writes these. A worker that was cut off can write the others while a wipe runs. */
const submittedFields: ReadonlySet<string> = new Set(['arguments', 'label', 'key', 'idempotency']);

interface Erasure {
  readonly orders: readonly Order[];
  readonly count: 'erased runs' | 'erased tenants' | 'erased apps';
  erase(client: TaskdClient): Promise<unknown>;
}

export class Users {
  readonly orders: Order[] = [];
  readonly counts = { 'erased runs': 0, 'erased tenants': 0, 'erased apps': 0, 'expired runs': 0, wipes: 0, reads: 0 };
  /** Called when an erasure or a wipe has resolved. */
  onPromise: () => void = () => {};
  /** While this is true, orders are submitted, and erasures begin. */
  isBusy = true;
  /** These two explain a phase that doesn't end. */
  waitsFor = 'the apps';
  lastError = 'none';
  readonly #world: SimWorld;
  readonly #servers: readonly SimProcess[];
  readonly #hasRetention: boolean;
  /** The tenants that get new orders. An erased one is replaced. */
  readonly #tenants = ['tenant-0', 'tenant-1', 'tenant-2'];
  #tenantsCount = this.#tenants.length;
  #isTrialOpen = true;
  /** A wipe has said that it left something. */
  #hasLeft = false;
  /** The erasure that must be repeated until it resolves. */
  #erasure: Erasure | undefined;
  /** Before the first event of `shop`. */
  #cursor: string | undefined;

  constructor(world: SimWorld, servers: readonly SimProcess[], { hasRetention }: { readonly hasRetention: boolean }) {
    this.#world = world;
    this.#servers = servers;
    this.#hasRetention = hasRetention;
  }

  /** Sets the apps up. No faults have begun yet. */
  async prepare(client: TaskdClient, runtime: Runtime): Promise<void> {
    this.#cursor = await this.#again(runtime, () => client.apps.events('shop').cursor());
    await this.#again(runtime, () => client.apps.split('shop', 2));
    await this.#again(runtime, () =>
      client.apps.setRetention('trial', this.#hasRetention ? { succeededMs: retentionMs } : {}),
    );
  }

  async submit(client: TaskdClient, { clock, random }: Runtime): Promise<void> {
    for (; this.isBusy; await elapse(clock, random.unit() * 600)) {
      const app = this.#isTrialOpen && random.below(4) === 0 ? 'trial' : 'shop';
      const tenant = app === 'shop' ? this.#tenants[random.below(this.#tenants.length + 1)] : undefined;
      const expires = app === 'trial' && this.#hasRetention;
      const order = { ...newOrder(this.orders.length, app, tenant, random), expires };
      this.orders.push(order);
      this.#submitOne(client, order).catch(expectPassing);
    }
  }

  async erase(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    while (this.isBusy || this.#erasure !== undefined) {
      const { orders, count, erase } = (this.#erasure ??= this.#nextErasure(runtime));
      const reader = new Reader(this.#world, this.orders, client);
      const large = orders.filter(({ id, kind }) => id !== undefined && kind === 'artifact');
      for (const order of large) await reader.check(order).catch(expectPassing);
      for (const order of orders) order.mayBeErased = true;
      const erased = await this.#again(runtime, async () => {
        const stored = orders.filter(({ id }) => id !== undefined);
        await erase(client);
        return stored;
      });
      for (const order of erased) order.goneMs = Math.min(order.goneMs, this.#world.nowMs);
      this.#erasure = undefined;
      this.counts[count]++;
      this.onPromise();
      await Promise.all(erased.map((order) => reader.check(order).catch(expectPassing)));
      await elapse(clock, random.unit() * 1_500);
    }
  }

  async wipe(client: TaskdClient, { clock, random }: Runtime): Promise<void> {
    for (await elapse(clock, random.unit() * 6_000); this.isBusy; await elapse(clock, random.unit() * 4_000)) {
      await this.#wipe(client, (field) => submittedFields.has(field)).catch(expectPassing);
    }
  }

  async read(client: TaskdClient, { clock, random }: Runtime): Promise<void> {
    const reader = new Reader(this.#world, this.orders, client);
    const readOne = (): Promise<void> => {
      const order = this.orders[random.below(this.orders.length || 1)];
      if (order?.id === undefined || random.below(12) === 0) return reader.lists('shop');
      return random.below(6) === 0 ? reader.search(order.app, order.tenant, 3 + random.below(10)) : reader.check(order);
    };
    for (; this.isBusy; await elapse(clock, random.unit() * 800)) {
      await readOne().then(() => this.counts.reads++, expectPassing);
    }
  }

  /** After the faults: waits for all erasures, runs and expiries, and wipes. Then no marker of them may be left. */
  async settle(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock } = runtime;
    this.waitsFor = 'the last erasure';
    while (this.#erasure !== undefined) await elapse(clock, 100);
    const expiring: Order[] = [];
    let untilMs = 0;
    for (const order of this.orders) {
      if (order.id === undefined || order.mayBeErased || order.kind === 'delayed') continue;
      this.waitsFor = `the end of run ${order.id} (${order.kind})`;
      const { state, endedMs } = await this.#again(runtime, () => client.runs.result(order.id!));
      if (!order.expires) continue;
      order.mayBeErased = state === 'SUCCEEDED' || order.kind === 'map';
      if (state !== 'SUCCEEDED') continue;
      order.hasResult = true;
      expiring.push(order);
      untilMs = Math.max(untilMs, endedMs + retentionMs + 1);
    }
    await elapse(clock, Math.max(quietMs, untilMs - clock.wallMs()));
    this.waitsFor = 'the last wipe';
    await this.#again(runtime, () => this.#wipe(client, () => true));
    // A shard looks for expired runs only now and then, and in a wipe.
    for (const order of expiring) order.goneMs = this.#world.nowMs;
    this.counts['expired runs'] = expiring.length;
  }

  async checkAll(client: TaskdClient, runtime: Runtime): Promise<void> {
    const reader = new Reader(this.#world, this.orders, client, { isCalm: true });
    const stored = this.orders.filter(({ id }) => id !== undefined);
    this.waitsFor = 'the reads';
    for (const app of apps) {
      await this.#again(runtime, () => reader.search(app, undefined, 100).then(() => reader.lists(app)));
    }
    await Promise.all(stored.map((order) => this.#again(runtime, () => reader.check(order))));
    this.waitsFor = 'the events';
    const ended = stored.filter(({ app, kind, mayBeErased }) => app === 'shop' && kind !== 'delayed' && !mayBeErased);
    await reader.events('shop', this.#cursor!, ended.length);
  }

  /** Throws if a file of a server has such a marker of an order that was gone at `goneMs`. */
  checkDisks(goneMs: number, isChecked: (field: string) => boolean = () => true): void {
    for (const { name, disk } of this.#servers) {
      for (const [path, bytes] of copyFolder(disk, '/data')) {
        if (bytes === undefined) continue;
        const left = markersIn((bytes as Buffer).toString('latin1')).find(
          ({ number, field }) =>
            this.orders[number]!.goneMs <= goneMs &&
            isChecked(field) &&
            !this.#mayStay(this.orders[number]!, field, path),
        );
        if (left === undefined) continue;
        const { id, kind } = this.orders[left.number]!;
        throw new Error(`after a wipe, ${path} of ${name} has ${marker(left, left.field)} of run ${id} (${kind})`);
      }
    }
  }

  #mayStay(order: Order, field: string, path: string): boolean {
    // An idempotency key has a lifetime of its own, which a retention doesn't shorten.
    if (field === 'idempotency') return order.expires;
    // A result stays until its lease ends if no run names it, or if a late attempt has uploaded it again.
    return field === 'result' && path.includes('/artifacts/') && (!order.hasResult || this.#hasLeft);
  }

  async #submitOne(client: TaskdClient, order: Order): Promise<void> {
    const id = await submit(client, order);
    order.id = id;
    if (order.kind !== 'flow') return;
    await client.runs.signal(id, 'unread', marker(order, 'signal'));
    order.hasInbox = true;
    await client.runs.signal(id, 'go', marker(order, 'signal'));
  }

  #nextErasure({ random }: Runtime): Erasure {
    const candidates = this.orders.filter(({ id, expires }) => id !== undefined && !expires);
    // Half of the time it is one of the newest runs, which may be unfinished.
    const order = candidates.at(-1 - random.below(random.below(2) === 0 ? 3 : candidates.length || 1));
    const force = random.below(2) === 0;
    if (order !== undefined && random.below(3) > 0) {
      return {
        orders: [order],
        count: 'erased runs',
        erase: ({ runs }) => runs.erase(order.id!, { force, withUndoIncomplete: true }),
      };
    }
    if (order?.app === 'trial') {
      this.#isTrialOpen = false;
      const orders = this.orders.filter(({ app }) => app === 'trial');
      return {
        orders,
        count: 'erased apps',
        erase: ({ apps }) => apps.remove('trial', { erase: true, force, withUndoIncomplete: true }),
      };
    }
    const [tenant = ''] = this.#tenants.splice(random.below(this.#tenants.length), 1, `tenant-${this.#tenantsCount++}`);
    return {
      orders: this.orders.filter((each) => each.tenant === tenant),
      count: 'erased tenants',
      erase: async ({ bulk }) =>
        (await bulk.runs('shop', 'erase', { labels: { tenant } })).apply({ force, withUndoIncomplete: true }),
    };
  }

  async #wipe(client: TaskdClient, isChecked: (field: string) => boolean): Promise<void> {
    const beganMs = this.#world.nowMs;
    const { left } = await client.apps.wipe('shop');
    this.#hasLeft ||= left.length > 0;
    this.checkDisks(beganMs, isChecked);
    this.counts.wipes++;
    this.onPromise();
  }

  /** Repeats a call while it fails with a `TaskdError`. */
  async #again<T>({ clock }: Runtime, call: () => Promise<T>): Promise<T> {
    for (; ; await elapse(clock, 500)) {
      try {
        return await call();
      } catch (error) {
        expectPassing(error);
        this.lastError = `at ${Math.round(this.#world.nowMs)} ms: ${(error as Error).message}`;
      }
    }
  }
}

/** Calls may fail with a `TaskdError` during faults, but none of them is invalid. Any other error is a bug. */
function expectPassing(error: unknown): void {
  if (!isTaskdError(error) || error.code === ErrorCode.INVALID) throw error;
}
