/**
 * Finds the leader among several brokers. That broker leads all partitions, and the others answer NOT_LEADER.
 *
 * A *probe* is a small lookup that only the leader answers without an error. A *search* probes the last known leader
 * first, and then all brokers at once, until one of them answers. So a broker that hangs doesn't delay the search.
 *
 * A search begins when a call has failed, or when calls wait for a broker that sends nothing. If that broker stays
 * silent while another one leads, the connections to it are reset. Their calls fail, and the callers repeat them. This
 * includes calls to a scheduler in the same process.
 */
import { ErrorCode, isTaskdError, mayRepeat, Retry, TaskdError } from '../base/errors.js';
import { type Instance, listedBrokers } from '../discovery/instance.js';
import type { Connections } from '../rpc/connections.js';
import type { Clock, Timer } from '../runtime/clock.js';
import { type Address, formatAddress } from '../runtime/net.js';
import { describeTopics } from '../wire/methods.js';

/** The pause between two rounds of probes. It is longer in a long search, because a majority is probably down then. */
const roundMs = 20;
const roundMsMax = 500;
const searchMsPerRoundMs = 25;
const watchMs = 200;
/**
 * These count intervals of `watchMs` in which calls waited for a broker and nothing arrived. Long polls are silent too,
 * so the broker first gets a probe, which it answers if it is alive.
 */
const probeAfter = 2;
const searchAfter = 3;
const abandonAfter = 5;
/** A former leader has this long to answer its probe after another broker has answered. */
const graceMs = 50;
const probeRequest = { topicIds: [0] };

interface Member {
  readonly address: Address;
  /** The probe in flight. */
  probe: Promise<void> | undefined;
  /** The error of the last probe in the current search. */
  problem: TaskdError | undefined;
  /** See `Connections.readsWhileWaiting`. */
  reads: number | undefined;
  /** The number of silent intervals in a row. */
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

  /** False with a single broker and on Kafka. */
  get isReplicated(): boolean {
    return this.#members.length > 0;
  }

  /** Takes the list of brokers from the registered ones, and returns `instances`. */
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

  /** Call this before each call to a broker's process, so that its silence is noticed. */
  watch(): void {
    if (this.isReplicated) this.#watchLater();
  }

  /** The leader, or undefined if none is known. Calls `watch`. */
  current(): Address | undefined {
    this.watch();
    return this.#leader?.address;
  }

  /** Resolves with the leader. Rejects with the most useful error of the probes if there is none within `withinMs`. */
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
    for (const member of this.#members) this.#probe(member);
  }

  /** `isWatching`: the probe is for a broker that is silent. */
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
    // One broker may have a wrong certificate. If most of them refuse for good, the fault is in this client's settings.
    const final = this.#members.filter(({ problem }) => problem !== undefined && !mayRepeat(problem));
    if (!mayRepeat(error) && final.length > this.#members.length / 2) this.#endSearch(error);
    const hinted = this.#members.find(({ address }) => formatAddress(address) === error.hint);
    // A follower knows another leader than this client, or none. Calls may be about to go to a broker that hangs.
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
      problems.find(({ code }) => code === ErrorCode.NOT_LEADER) ??
      problems.find(({ code }) => code === ErrorCode.NOT_SENT) ??
      new TaskdError(ErrorCode.NOT_SENT, `none of the brokers ${this.#list} answers`, { retry: Retry.OTHER })
    );
  }

  /** Watches the brokers for as long as calls wait for one of them. */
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
