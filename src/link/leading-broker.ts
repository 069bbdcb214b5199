/**
 * Finds the leader among replicated brokers. That broker leads all partitions, and the others answer NOT_LEADER.
 *
 * A *probe* is a small request that succeeds only on the leader. A *search* sends probes in *rounds* until one
 * succeeds. The first round probes only the last known leader, if there is one. Later rounds probe all brokers in
 * parallel, so a hung broker can't block the search.
 *
 * A search begins when a call fails, or when a broker is *silent*: it has pending calls but sends nothing. If that
 * broker stays silent and another broker is the leader, the connections to the silent broker are reset. All calls on
 * these connections then fail, and their callers retry. If a scheduler runs in the silent broker's process, calls to
 * that scheduler fail in the same way.
 */
import { ErrorCode, isTaskdError, mayRepeat, Retry, TaskdError } from '../base/errors.js';
import { lacksRoute, mayLackRoute } from '../base/no-route.js';
import { type Instance, listedBrokers } from '../discovery/instance.js';
import type { Connections } from '../net/rpc/connections.js';
import { describeTopics } from '../net/wire/methods.js';
import type { Clock, Timer } from '../runtime/clock.js';
import { type Address, formatAddress } from '../runtime/net.js';

/** Minimum pause between rounds of probes. */
const roundMs = 20;
/** Maximum pause between rounds of probes. */
const roundMsMax = 500;
/**
 * The pause between rounds is the duration of the search so far, divided by this number. For example, after 5 s the
 * pause is 200 ms. A long search probably means that most brokers are down, and then frequent probes don't help.
 */
const searchMsPerRoundMs = 25;
/** For this long, a search skips its rounds while a broker has named a leader whose probe is still unanswered. */
const heldMsMax = 250;
/** Interval between checks for silent brokers. */
const watchMs = 200;
/**
 * Probe a broker after it has been silent for this many checks. Silence alone doesn't show a failure, because a healthy
 * broker is also silent during a long poll.
 */
const probeAfter = 2;
/** Begin a search after a broker has been silent for this many checks. */
const searchAfter = 3;
/** Reset the connections to a broker after it has been silent for this many checks, if another broker is the leader. */
const abandonAfter = 5;
/** Once a new leader is found, the old one has this long to answer its probe before its connections are reset. */
const graceMs = 50;
const probeRequest = { topicIds: [0] };

interface Member {
  readonly address: Address;
  /** The probe in flight. */
  probe: Promise<void> | undefined;
  /** The error of the last probe in the current search. */
  problem: TaskdError | undefined;
  /**
   * The total number of socket reads from this broker, as of the last check. If the next check finds the same number,
   * the broker was silent. Undefined if no call was pending at the last check.
   */
  reads: number | undefined;
  /** Number of consecutive `watchMs` intervals in which calls were pending and the broker sent nothing. */
  silent: number;
}

export type BrokerConnections = Pick<Connections, 'to' | 'readsWhileWaiting' | 'abandon'>;

export class LeadingBroker {
  readonly #clock: Clock;
  readonly #connections: BrokerConnections;
  readonly #listeners = new Set<() => void>();
  readonly #waiting = new Set<(outcome: Address | TaskdError) => void>();
  #list = '';
  #members: readonly Member[] = [];
  #leader: Member | undefined;
  /** The timer of the next round. Undefined if there is no search. */
  #round: Timer | undefined;
  #searchBeganMs = 0;
  #watch: Timer | undefined;
  #isClosed = false;

  constructor(clock: Clock, connections: BrokerConnections) {
    this.#clock = clock;
    this.#connections = connections;
  }

  /** True if the cluster has replicated brokers. False if it has a single broker, or stores its logs in Kafka. */
  get isReplicated(): boolean {
    return this.#members.length > 0;
  }

  /** The addresses of all replicated brokers. */
  get addresses(): Address[] {
    return this.#members.map(({ address }) => address);
  }

  /** Updates the broker list from the metadata of the registered brokers. Returns `instances` unchanged. */
  learn(instances: readonly Instance[]): readonly Instance[] {
    const addresses = listedBrokers(instances);
    const list = addresses.map(formatAddress).join();
    if (instances.length === 0 || list === this.#list) return instances;
    this.#list = list;
    const known = new Map(this.#members.map((member) => [formatAddress(member.address), member]));
    this.#members = addresses.map(
      (address) =>
        known.get(formatAddress(address)) ?? {
          address,
          probe: undefined,
          problem: undefined,
          reads: undefined,
          silent: 0,
        },
    );
    if (!this.#members.includes(this.#leader!)) this.#leader = undefined;
    return instances;
  }

  /**
   * Starts watching for silent brokers. Call this before each request to a server, if that server's process might
   * contain a broker.
   */
  watch(): void {
    if (this.isReplicated) this.#watchLater();
  }

  /** The leader, or undefined if none is known. Calls `watch`. */
  current(): Address | undefined {
    this.watch();
    return this.#leader?.address;
  }

  /** Resolves with the leader. If no leader is found within `withinMs`, rejects with the most useful probe error. */
  find(withinMs: number): Promise<Address> {
    const known = this.current();
    if (known !== undefined) return Promise.resolve(known);
    return new Promise((resolve, reject) => {
      const end = (outcome: Address | TaskdError): void => {
        timer.cancel();
        this.#waiting.delete(end);
        if (outcome instanceof TaskdError) reject(outcome);
        else resolve(outcome);
      };
      const timer = this.#clock.timer(Math.max(0, withinMs), () => end(this.#problem()));
      this.#waiting.add(end);
      this.check();
    });
  }

  /** Begins a search. The last known leader stays in use until its probe fails, or another broker answers. */
  check(): void {
    if (this.#round !== undefined || this.#isClosed || !this.isReplicated) return;
    this.#searchBeganMs = this.#clock.monotonicMs();
    for (const member of this.#members) member.problem = undefined;
    this.#round = this.#clock.timer(roundMs, () => this.#nextRound());
    for (const member of this.#leader === undefined ? this.#members : [this.#leader]) this.#probe(member);
  }

  /** Calls `listener` each time a new leader is found. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  close(): void {
    this.#isClosed = true;
    this.#watch?.cancel();
    this.#endSearch(this.#problem());
  }

  #nextRound(): void {
    this.#round = undefined;
    const leader = this.#leader;
    if (this.#waiting.size === 0 && leader?.probe === undefined) return;
    const searchMs = this.#clock.monotonicMs() - this.#searchBeganMs;
    const pauseMs = Math.min(roundMsMax, Math.max(roundMs, searchMs / searchMsPerRoundMs));
    this.#round = this.#clock.timer(pauseMs, () => this.#nextRound());
    // A new leader holds probes until it serves. Until then, the other brokers would only name it again.
    const isHeld = this.#members.some(({ problem }) => this.#hinted(problem)?.probe !== undefined);
    if (!isHeld || searchMs >= heldMsMax) for (const member of this.#members) this.#probe(member);
  }

  #hinted(error: TaskdError | undefined): Member | undefined {
    return error?.hint ? this.#members.find(({ address }) => formatAddress(address) === error.hint) : undefined;
  }

  /** `isWatching` is true if the probe is sent because the broker is silent, rather than as part of a search. */
  #probe(member: Member, isWatching = false): void {
    member.probe ??= this.#connections
      .to(member.address)
      .call(describeTopics, probeRequest)
      .then(
        () => this.#answered(member),
        (error: TaskdError) => this.#refused(member, error, isWatching),
      );
  }

  #answered(member: Member): void {
    member.probe = undefined;
    if (this.#isClosed || !this.#members.includes(member)) return;
    const former = this.#leader;
    this.#leader = member;
    this.#endSearch(member.address);
    if (former === member) return;
    const unanswered = former?.probe;
    if (unanswered !== undefined) {
      this.#clock.timer(graceMs, () => {
        if (former!.probe === unanswered) this.#connections.abandon(former!.address);
      });
    }
    for (const listener of this.#listeners) listener();
  }

  #refused(member: Member, error: TaskdError, isWatching: boolean): void {
    member.probe = undefined;
    const isFirst = member.problem === undefined;
    member.problem = error;
    // A leader that is only busy or slow stays in use.
    if (member === this.#leader && !isTaskdError(error, ErrorCode.BUSY, ErrorCode.DEADLINE)) this.#leader = undefined;
    // End the search if most brokers have returned a permanent error, because then this client is misconfigured. A
    // permanent error from a single broker isn't enough: that broker might be at fault, for example with a wrong
    // certificate.
    const final = this.#members.filter(({ problem }) => problem !== undefined && !mayRepeat(problem));
    if (!mayRepeat(error) && final.length > this.#members.length / 2) this.#endSearch(error);
    const hinted = this.#hinted(error);
    if (lacksRoute(hinted?.problem)) this.#endSearch(hinted!.problem!);
    else if (this.#members.every(({ problem }) => lacksRoute(problem))) this.#endSearch(error);
    // A NOT_LEADER error names the leader in its hint. If the hint is empty or names a broker other than `#leader`,
    // then `#leader` might be hung, so start a search.
    if (error.code === ErrorCode.NOT_LEADER && isWatching && (hinted === undefined || hinted !== this.#leader))
      this.check();
    if (isFirst && this.#round !== undefined && hinted !== undefined && hinted !== member) this.#probe(hinted);
  }

  #endSearch(outcome: Address | TaskdError): void {
    this.#round?.cancel();
    this.#round = undefined;
    for (const end of [...this.#waiting]) end(outcome);
  }

  #problem(): TaskdError {
    const problems = this.#members.flatMap(({ problem }) => (mayRepeat(problem) ? problem : []));
    return (
      problems.map((problem) => this.#hinted(problem)?.problem).find(mayLackRoute) ??
      problems.find(({ code }) => code === ErrorCode.NOT_LEADER) ??
      problems.find(({ code }) => code === ErrorCode.NOT_SENT) ??
      new TaskdError(ErrorCode.NOT_SENT, `none of the brokers ${this.#list} answers`, { retry: Retry.OTHER })
    );
  }

  /** Checks for silent brokers every `watchMs`, as long as any broker has pending calls. */
  #watchLater(): void {
    if (this.#isClosed) return;
    this.#watch ??= this.#clock.timer(watchMs, () => {
      this.#watch = undefined;
      for (const member of this.#members) {
        const reads = this.#connections.readsWhileWaiting(member.address);
        member.silent = reads !== undefined && reads === member.reads ? member.silent + 1 : 0;
        member.reads = reads;
        if (reads !== undefined) this.#watchLater();
        const isOtherLeading = this.#round === undefined && (this.#leader ?? member) !== member;
        if (member.silent >= abandonAfter && isOtherLeading) this.#connections.abandon(member.address);
        else if (member.silent >= probeAfter) this.#probe(member, true);
      }
      if (this.#members.some(({ silent }) => silent >= searchAfter)) this.check();
    });
  }
}
