/** Monitors a scheduler's connection to the rest of the cluster. Used only if the broker is not in the same process. */
import { brokerService, schedulerService } from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import { type ClientIdentity, dial } from '../rpc/connection.js';
import type { Timer } from '../runtime/clock.js';
import type { Address } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import type { AlarmOutlet } from '../scheduler/alarms/alarm-rules.js';
import { DirectAlarm, type Finding } from '../scheduler/alarms/direct-alarm.js';
import type { Scheduler } from '../scheduler/scheduler.js';
import { checkShardMarks } from '../wire/methods.js';

const checkMs = 500;
const probeMs = 1_000;
/**
 * Consecutive "not ready" checks before a warning is logged. A scheduler is briefly not ready while it takes over
 * shards, which is normal.
 */
const unreadyChecksMin = 10;

export class SchedulerChecks {
  readonly #runtime: Runtime;
  readonly #self: ClientIdentity;
  readonly #scheduler: Scheduler;
  readonly #registry: Registry;
  readonly #unregistered: DirectAlarm | undefined;
  /** Undefined until the scheduler first becomes ready. */
  #wasReady: boolean | undefined;
  #unreadyChecks = 0;
  #registration: Finding = 'unknown';
  #timer: Timer | undefined;
  #isProbing = false;

  constructor(runtime: Runtime, self: ClientIdentity, scheduler: Scheduler, registry: Registry, outlet?: AlarmOutlet) {
    this.#runtime = runtime;
    this.#self = self;
    this.#scheduler = scheduler;
    this.#registry = registry;
    this.#unregistered = outlet && new DirectAlarm(runtime, outlet, 'unregistered', () => this.#findRegistration());
    if (this.#unregistered !== undefined) scheduler.addDirectAlarm(this.#unregistered);
    this.#unregistered?.start();
    this.#check();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#unregistered?.stop();
  }

  #check(): void {
    const { clock, logger } = this.#runtime;
    const { isSilent } = this.#scheduler;
    this.#unreadyChecks = this.#scheduler.isReady ? 0 : this.#unreadyChecks + 1;
    const isTakingOver = this.#wasReady === true && !isSilent && this.#unreadyChecks < unreadyChecksMin;
    const isReady = this.#unreadyChecks === 0 || isTakingOver;
    if (this.#wasReady === true && !isReady) {
      const text = 'the scheduler cannot read its logs, so no runs start: check the broker or Kafka, and the network';
      logger.warn({}, text);
    } else if (this.#wasReady === false && isReady) logger.info({}, 'the scheduler can read its logs again');
    if (isReady || this.#wasReady !== undefined) this.#wasReady = isReady;
    if (!isSilent) this.#scheduler.setCutOff(false);
    else if (!this.#isProbing) void this.#probeOthers();
    this.#timer = clock.timer(checkMs, () => this.#check());
  }

  /**
   * Called while this scheduler can't read its logs. Probes the other schedulers to decide whether this one is cut off,
   * which means that its state is outdated:
   * - Another scheduler can read the logs: cut off, because that scheduler has taken over.
   * - No other scheduler can be reached: probably cut off, so treat it the same way.
   * - Otherwise the broker is down: not cut off, because no scheduler has a newer state.
   */
  async #probeOthers(): Promise<void> {
    this.#isProbing = true;
    const others = (this.#registry.instances(schedulerService) ?? []).flatMap(({ instanceId, addresses }) =>
      instanceId === this.#self.clientId ? [] : addresses.slice(0, 1),
    );
    const states = await Promise.all(others.map((address) => this.#probe(address)));
    this.#scheduler.setCutOff(states.includes('reading') || (states.length > 0 && !states.includes('waiting')));
    this.#isProbing = false;
  }

  async #probe(address: Address): Promise<'reading' | 'waiting' | 'unreachable'> {
    const connection = await dial(this.#runtime, address, this.#self, probeMs).catch(() => undefined);
    if (connection === undefined) return 'unreachable';
    // The other scheduler must ask the broker to answer this call, so an answer shows that it can reach the broker.
    const answer = await connection.call(checkShardMarks, {}, { deadlineMs: probeMs }).catch(() => undefined);
    connection.close();
    return answer === undefined ? 'waiting' : 'reading';
  }

  /** Returns the result of the previous broker lookup at the name servers, and starts the next lookup. */
  #findRegistration(): Finding {
    this.#registry.list(brokerService).then(
      ({ length }) => {
        this.#registration = length > 0 ? 'good' : 'bad';
      },
      () => {
        this.#registration = 'bad';
      },
    );
    return this.#registry.isConnected ? this.#registration : 'bad';
  }
}
