/** Monitors a scheduler's connection to the rest of the cluster. Used only if the broker is not in the same process. */
import { brokerService, schedulerService } from '../../discovery/instance.js';
import type { Registry } from '../../discovery/registry.js';
import type { AlarmOutlet } from '../../model/alarm-rules.js';
import { type ClientIdentity, dial } from '../../net/rpc/connection.js';
import { checkShardMarks } from '../../net/wire/methods.js';
import { DirectAlarm, type Finding } from '../../roles/scheduler/alarms/direct-alarm.js';
import type { Scheduler } from '../../roles/scheduler/scheduler.js';
import type { Timer } from '../../runtime/clock.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';

const checkMs = 500;
const probeMs = 1_000;
/**
 * An error is logged after this many consecutive checks find the scheduler not ready. The delay is needed because a
 * scheduler is briefly not ready while it takes over shards, and while the brokers elect a leader.
 */
const unreadyChecksMin = 10;

/** `reading`: the scheduler can read the logs. `waiting`: it answers, but can't read them. */
type PeerState = 'reading' | 'waiting' | 'unreachable';

/**
 * Decides from the states of the other schedulers whether a scheduler that can't read its logs is cut off. *Cut off*
 * means that another scheduler might have newer state, so this one must reject calls. There are three cases:
 * - Another scheduler can read the logs: cut off, because that scheduler takes over the shards.
 * - At least half of all schedulers can't be reached: assume that they are on the broker's side of a split network.
 * - Otherwise: not cut off. Either this is the only scheduler, or most can't reach the broker either, so the broker is
 *   presumably down. No scheduler has newer state.
 */
export function isCutOff(others: readonly PeerState[]): boolean {
  const unreachable = others.filter((state) => state === 'unreachable').length;
  return others.includes('reading') || 2 * unreachable >= others.length + 1;
}

export class SchedulerChecks {
  readonly #runtime: Runtime;
  readonly #self: ClientIdentity;
  readonly #scheduler: Scheduler;
  readonly #registry: Registry;
  /** The alarm raised if the name servers can't be reached, or list no broker. */
  readonly #unregistered: DirectAlarm | undefined;
  /** Whether the previous check counted the scheduler as ready. Undefined until it first becomes ready. */
  #wasReady: boolean | undefined;
  #unreadyChecks = 0;
  #registration: Finding = 'unknown';
  #timer: Timer | undefined;
  #isProbing = false;
  /** True if this scheduler was cut off or paused since it last read its logs, so that another may have taken over. */
  #mayBeReplaced = false;
  #checkedMs: number = Number.POSITIVE_INFINITY;

  constructor(runtime: Runtime, self: ClientIdentity, scheduler: Scheduler, registry: Registry, outlet?: AlarmOutlet) {
    this.#runtime = runtime;
    this.#self = self;
    this.#scheduler = scheduler;
    this.#registry = registry;
    this.#unregistered = outlet && new DirectAlarm(runtime, outlet, 'unregistered', () => this.#findRegistration());
    if (this.#unregistered !== undefined) {
      this.#unregistered.server = self.clientId;
      scheduler.addDirectAlarm(this.#unregistered);
      this.#unregistered.start();
    }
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
    const isBrief = this.#wasReady === true && this.#unreadyChecks < unreadyChecksMin;
    const isReady = this.#unreadyChecks === 0 || isBrief;
    if (this.#wasReady === true && !isReady) {
      const text = 'the scheduler cannot read its logs, so no runs start: check the broker or Kafka, and the network';
      logger.error({}, text);
    } else if (this.#wasReady === false && isReady) logger.info({}, 'the scheduler can read its logs again');
    if (isReady || this.#wasReady !== undefined) this.#wasReady = isReady;
    const wasPaused = clock.monotonicMs() - this.#checkedMs > checkMs + probeMs;
    this.#checkedMs = clock.monotonicMs();
    this.#mayBeReplaced = isSilent && (this.#mayBeReplaced || wasPaused);
    if (!isSilent) this.#scheduler.setCutOff(false);
    else if (!this.#isProbing) void this.#probeOthers();
    this.#timer = clock.timer(checkMs, () => this.#check());
  }

  /**
   * Called while this scheduler can't read its logs. Probes the other schedulers to decide whether this one is cut off.
   */
  async #probeOthers(): Promise<void> {
    this.#isProbing = true;
    const others = (this.#registry.instances(schedulerService) ?? []).flatMap(({ instanceId, addresses }) =>
      instanceId === this.#self.clientId ? [] : addresses.slice(0, 1),
    );
    const states = await Promise.all(others.map((address) => this.#probe(address)));
    this.#mayBeReplaced ||= isCutOff(states);
    this.#scheduler.setCutOff(isCutOff(states), others.length === 0 || !this.#mayBeReplaced);
    this.#isProbing = false;
  }

  async #probe(address: Address): Promise<PeerState> {
    const connection = await dial(this.#runtime, address, this.#self, probeMs).catch(() => undefined);
    if (connection === undefined) return 'unreachable';
    // To answer this call, the other scheduler has to ask the broker. So an answer shows that it can reach the broker.
    const answer = await connection.call(checkShardMarks, {}, { deadlineMs: probeMs }).catch(() => undefined);
    connection.close();
    return answer === undefined ? 'waiting' : 'reading';
  }

  /**
   * The check for the alarm `unregistered`. Asks the name servers for the list of brokers, but doesn't wait for the
   * answer. Returns the result of the previous lookup instead. 'bad' means that the name servers can't be reached, or
   * list no broker.
   */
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
