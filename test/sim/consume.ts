import { isTaskdError } from '../../src/base/errors.js';
import { Consumer } from '../../src/client/consumer/consumer.js';
import type { ConsumerOptions } from '../../src/client/consumer/consumer-options.js';
import type { ConsumerRecord } from '../../src/client/consumer/consumer-record.js';
import type { HandlerContext } from '../../src/client/consumer/handler-context.js';
import { DeadRecords } from '../../src/client/dead-records/dead-records.js';
import { Groups } from '../../src/client/topics/groups.js';
import { TopicProducer } from '../../src/client/topics/topic-producer.js';
import { Topics } from '../../src/client/topics/topics.js';
import type { BrokerNetwork } from '../../src/link/topic-directory.js';
import { fixedBrokers, TopicDirectory } from '../../src/link/topic-directory.js';
import type { Caller } from '../../src/net/rpc/caller.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import { produce } from '../../src/net/wire/methods.js';
import { SingleBroker } from '../../src/roles/broker/single-broker.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { ConsumeChecks, type Piece, type Started } from './consume-checks.js';
import { KeyOrderChecks } from './consume-key-order.js';
import { expectDiskFailure } from './expect-disk-failure.js';

const address = { host: '127.0.0.1', port: 7400 };
const topic = 'work';
const group = 'crew';
const partitions = 3;
const keys = 7;
const retryDelaysMs = [200, 700];
const hopeless = 99;
const slowProduceMsMax = 600;

function networkOf(runtime: Runtime, clientId: string): BrokerNetwork {
  const callers = new Connections(runtime, { clientId, kind: 'client' });
  return { runtime, callers, topics: new TopicDirectory(runtime, callers, fixedBrokers(address)) };
}

/** Delays a member's writes to the retry topics, so that a kill often falls between a failure and its stored copy. */
function withSlowProduce(network: BrokerNetwork): BrokerNetwork {
  const { clock, random } = network.runtime;
  const slowed = (caller: Caller): Caller => ({
    send: caller.send.bind(caller),
    open: caller.open.bind(caller),
    call(method, request, options) {
      const call = () => caller.call(method, request, options);
      return method.id === produce.id ? elapse(clock, random.unit() * slowProduceMsMax).then(call) : call();
    },
  });
  return { ...network, callers: { to: (to, kind) => slowed(network.callers.to(to, kind)) } };
}

/** One broker, a producer, and three members of a group with a retry ladder. Handlers are slow and fail at random. */
export class Consume {
  readonly checks: ConsumeChecks;
  readonly broker: SimProcess;
  readonly members: readonly SimProcess[];
  readonly processes: readonly SimProcess[];
  /** Periods in which a member has no connection, and must start no handler. */
  readonly cutOff: { readonly name: string; readonly fromMs: number; readonly untilMs: number }[] = [];
  readonly #world: SimWorld;
  readonly #slowEvery: number;
  readonly #failEvery: number;
  readonly #ordering: Pick<ConsumerOptions, 'order' | 'concurrencyPerKey' | 'retry'>;
  readonly #everyMs: number;
  #isSettling = false;
  #isProducerDone = false;
  #isAudited = false;
  #open = 0;

  constructor(world: SimWorld, retriesInPlace: boolean) {
    this.#world = world;
    const { random } = world;
    this.#slowEvery = 3 + random.below(40);
    this.#failEvery = 4 + random.below(30);
    const concurrencyPerKey = retriesInPlace && random.below(3) === 0 ? 3 : 1;
    this.#ordering = retriesInPlace
      ? concurrencyPerKey === 1 && random.below(2) === 0
        ? { order: 'partition' }
        : { order: 'key', concurrencyPerKey }
      : { order: random.below(4) === 0 ? 'partition' : 'key', retry: { inPlace: false } };
    this.#everyMs = 5 * 2 ** (random.unit() * 5);
    const tries = retryDelaysMs.length + 1;
    const fail = (error: Error): void => world.fail(error);
    const keyOrder = retriesInPlace ? new KeyOrderChecks(tries, concurrencyPerKey, fail) : undefined;
    this.checks = new ConsumeChecks(tries, fail, keyOrder);
    this.broker = world.process('broker');
    this.members = ['member-1', 'member-2', 'member-3'].map((name) => world.process(name));
    this.processes = [this.broker, world.process('producer'), ...this.members];
  }

  /** Ids of records that must become dead letters and haven't yet. */
  missing: readonly string[] = [];
  hasSlowRetries = false;
  /** Called when all records are handled, before the members are stopped. */
  onLeaving: () => void = () => {};

  get isSettled(): boolean {
    return this.#isAudited;
  }

  start(): void {
    this.broker.start((runtime) => this.#serve(runtime));
    this.#world.process('producer').start((runtime) => this.#produce(runtime));
    for (const member of this.members) member.start((runtime) => this.#consume(runtime, member));
  }

  /** Stops sending, waits until all records are handled, stops the members, and checks the committed offsets. */
  settle(): void {
    this.#isSettling = true;
    this.#world.process('auditor').start((runtime) => this.#audit(runtime));
  }

  /** Checks the offsets that are committed now. They must be right even if all members crash at this moment. */
  async look(runtime: Runtime): Promise<void> {
    const groups = new Groups(networkOf(runtime, 'looker'));
    for (;;) {
      try {
        const { partitions: found } = await groups.describe(group);
        for (const { topic: of, partition, committed } of found) {
          if (of === topic && committed !== undefined) this.checks.committed(partition, committed);
        }
      } catch (error) {
        if (!isTaskdError(error)) this.#world.fail(error);
      }
      await elapse(runtime.clock, 300);
    }
  }

  async #serve(runtime: Runtime): Promise<void> {
    const identity = { nodeId: 'broker-1', incarnation: this.broker.lives, roles: ['broker'], clusterId: '' };
    const server = new RpcServer(runtime, identity);
    try {
      const options = { dataFolder: '/data/taskd', autoCreateTopics: false, segmentBytes: 256 * 1024 };
      const broker = await SingleBroker.start(runtime, server, identity, () => address, options);
      await server.listen(address);
      runtime.process.onStop(() => {
        server.close();
        void broker.stop().then(() => runtime.process.exit(0));
      });
    } catch (error) {
      expectDiskFailure(error);
      runtime.process.exit(1);
    }
  }

  async #produce(runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    runtime.process.onStop(() => runtime.process.exit(0));
    const network = networkOf(runtime, 'producer');
    const topics = new Topics(network.topics);
    for (;;) {
      try {
        await topics.create(topic, { partitions, ifAbsent: true, retryDelaysMs });
        break;
      } catch (error) {
        if (!isTaskdError(error)) this.#world.fail(error);
        await elapse(clock, 100);
      }
    }
    const producer = new TopicProducer(network);
    this.#isProducerDone = false;
    while (!this.#isSettling) {
      const failing = random.below(this.#failEvery) === 0;
      const failures = !failing ? 0 : random.below(4) === 0 ? hopeless : 1 + random.below(retryDelaysMs.length);
      const piece: Piece = { id: `p${this.#open++}`, key: `k${random.below(keys)}`, failures };
      producer.send(topic, { key: piece.key, value: JSON.stringify(piece) }).then(
        (place) => this.checks.acknowledged(piece, place),
        (error: unknown) => {
          if (!isTaskdError(error)) this.#world.fail(error);
        },
      );
      await elapse(clock, random.unit() * 2 * this.#everyMs);
    }
    await producer.flush();
    this.#isProducerDone = true;
  }

  async #consume(runtime: Runtime, process: SimProcess): Promise<void> {
    const life = process.lives;
    const isMine = (): boolean => process.isAlive && process.lives === life;
    const member = `${process.name}#${life}`;
    const network = networkOf(runtime, process.name);
    const consumer = new Consumer(this.hasSlowRetries ? withSlowProduce(network) : network, {
      group,
      topics: [topic],
      ...this.#ordering,
      concurrency: 6,
      releaseTimeoutMs: 5_000,
      closeTimeoutMs: 8_000,
      commitIntervalMs: 150,
      onAssigned: (places) => {
        for (const { partition } of places) this.checks.assigned(partition, member);
      },
    });
    runtime.process.onStop(() => {
      void consumer.close().then(() => runtime.process.exit(0));
    });
    await consumer.run((record, context) => this.#handle(runtime, member, isMine, record, context));
  }

  async #handle(
    { clock, random }: Runtime,
    member: string,
    isMine: () => boolean,
    record: ConsumerRecord,
    context: HandlerContext,
  ): Promise<void> {
    const piece = record.json<Piece>();
    const { partition, offset, attempt } = record;
    const { signal } = context;
    const call: Started = { piece, partition, offset, attempt, member, isGoodFor: () => isMine() && !signal.aborted };
    if (record.topic !== topic) this.#world.fail(new Error(`a record of ${record.topic}`));
    if (isMine()) this.checks.started(call);
    const beganMs = this.#world.nowMs;
    const periods = this.cutOff.filter(({ name }) => member.startsWith(`${name}#`));
    if (periods.some(({ fromMs, untilMs }) => fromMs < beganMs && beganMs < untilMs)) {
      this.#world.fail(new Error(`${member} begins ${piece.id} more than a second after it lost its connection`));
    }
    const isSlow = random.below(this.#slowEvery) === 0;
    await Promise.race([
      elapse(clock, isSlow ? random.unit() * 3_000 : random.unit() * 30),
      new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve())),
    ]);
    // A release starts handlers for half of its 5 s, and aborts them after 4 s.
    if (this.checks.isCalm && signal.aborted && this.#world.nowMs - beganMs < 1_000) {
      this.#world.fail(new Error(`${member} aborted the handler of ${piece.id} without waiting for it`));
    }
    const isFailing = attempt <= piece.failures;
    if (isMine()) this.checks.ended(call, signal.aborted ? 'stopped' : isFailing ? 'failed' : 'done');
    signal.throwIfAborted();
    if (isFailing) throw new Error(`${piece.id} fails ${piece.failures} times`);
  }

  async #audit(runtime: Runtime): Promise<void> {
    const { clock } = runtime;
    // A record that the producer is still retrying could otherwise arrive after the checks of the lag.
    while (!this.#isProducerDone || this.checks.pending().length > 0) await elapse(clock, 200);
    const network = networkOf(runtime, 'auditor');
    this.missing = this.checks.notDead(await this.#dead(network));
    // While a record waits for its next attempt, it is in a delay level, so the group's lag doesn't include it.
    while (this.missing.length > 0) {
      await elapse(clock, 500);
      this.missing = this.checks.notDead(await this.#dead(network));
    }
    const groups = new Groups(network);
    const lag = async (): Promise<number> => {
      const description = await groups.describe(group);
      return description.lag;
    };
    // Duplicate records may also wait for a retry. So wait until the lag was 0 for longer than all retry delays
    // together.
    for (let quietMs = 0; quietMs < 3_000; quietMs += 200) {
      if ((await lag()) > 0) quietMs = 0;
      await elapse(clock, 200);
    }
    // A killed member stays in the group until its session has timed out.
    while ((await groups.describe(group)).members.length > this.members.length) await elapse(clock, 500);
    this.onLeaving();
    for (const member of this.members) member.stop();
    while (this.members.some(({ isAlive }) => isAlive)) await elapse(clock, 100);
    const { members, partitions: found } = await groups.describe(group);
    if (members.length > 0) this.#world.fail(new Error(`${members.length} members did not leave`));
    for (const { topic: of, partition, committed, lag: left } of found) {
      if (left > 0) this.#world.fail(new Error(`${of}/${partition} has a lag of ${left} after all members have left`));
      if (of === topic) this.checks.committed(partition, committed ?? 0);
    }
    this.#isAudited = true;
  }

  async #dead(network: BrokerNetwork): Promise<Set<string>> {
    const dead = await new DeadRecords(network).list(group, {}, 10_000);
    return new Set(dead.map(({ value }) => (JSON.parse(value!.toString()) as Piece).id));
  }
}
