/** A Raft group with a simulated network, clock and disks. Time advances in steps of `stepMs`. */

import type { Random } from '../../src/runtime/random.js';
import type { Entry, Message } from '../../src/storage/raft/messages.js';
import { type Raft, tickMs } from '../../src/storage/raft/raft.js';
import { ModelReplica } from '../storage/raft/model-replica.js';
import { RaftChecks } from './raft-checks.js';

export const stepMs = 5;
/** Replicas that answer each other endlessly would fill the memory, because the network repeats messages. */
const stepMessagesMax = 20_000;

/** How a replica's process and disk behave at present. */
export interface Host {
  readonly replica: ModelReplica;
  pausedUntilMs: number;
  /** No sync ends before this time, as on a full disk. */
  stalledUntilMs: number;
  /** When a crashed process starts again. */
  startMs: number;
  /** The length of a tick. Clocks drift. */
  tickMs: number;
  nextTickMs: number;
  sync: { readonly count: number; readonly endMs: number } | undefined;
  /** Entries that this process has proposed, and not acknowledged yet. */
  proposed: Entry<string>[];
}

export interface Weather {
  readonly lossShare: number;
  readonly repeatShare: number;
  /** The share of messages that take up to 3 s. */
  readonly lateShare: number;
  readonly latencyMs: number;
  readonly syncMs: number;
}

export const calm: Weather = { lossShare: 0, repeatShare: 0, lateShare: 0, latencyMs: 0, syncMs: 5 };

export class RaftGroup {
  readonly hosts: Map<number, Host> = new Map<number, Host>();
  readonly checks: RaftChecks;
  /** Directed links, as `from to`, with the time until which they drop all messages. */
  readonly cuts: Map<string, number> = new Map<string, number>();
  readonly acknowledged: Entry<string>[] = [];
  weather: Weather = calm;
  nowMs = 0;
  events = 0;
  /** Called after each event at a replica. */
  onEvent: (host: Host, raft: Raft<string>) => void = () => {};
  readonly #random: Random;
  readonly #replicas = new Map<number, ModelReplica>();
  readonly #entriesPerRead: number;
  /** Messages by the step in which they arrive. */
  readonly #inFlight = new Map<number, Message<string>[]>();
  #nextId = 1;

  constructor(random: Random, voters: number) {
    this.#random = random;
    this.#entriesPerRead = [1, 1, 3, 20][random.below(4)]!;
    this.checks = new RaftChecks(this.#replicas);
    const ids = Array.from({ length: voters }, (_, i) => i + 1);
    for (const _ of ids) this.add(ids);
  }

  /** The running leaders, with the highest term first. */
  get leaders(): Host[] {
    const leaders = [...this.hosts.values()].filter(({ replica }) => replica.raft?.role === 'leader');
    return leaders.sort((a, b) => b.replica.raft!.term - a.replica.raft!.term);
  }

  /** Adds a replica with an empty disk, and returns its id. */
  add(voters: readonly number[] = []): number {
    const replica = new ModelReplica(this.#nextId++, voters, this.#random, this.#entriesPerRead);
    const times = {
      pausedUntilMs: 0,
      stalledUntilMs: 0,
      startMs: 0,
      tickMs,
      nextTickMs: this.nowMs + this.#random.below(tickMs),
    };
    this.#replicas.set(replica.id, replica);
    this.hosts.set(replica.id, { replica, ...times, sync: undefined, proposed: [] });
    return replica.id;
  }

  /** Destroys a replica and its disk. */
  destroy(id: number): void {
    this.#replicas.delete(id);
    this.hosts.delete(id);
  }

  crash(host: Host, downMs: number): void {
    host.replica.crash(this.#random.below(2) * this.#random.below(6));
    Object.assign(host, { startMs: this.nowMs + downMs, sync: undefined, proposed: [] });
  }

  /** Cuts a replica off from all others. */
  isolate(id: number, ms: number): void {
    for (const other of this.hosts.keys())
      for (const link of [`${id} ${other}`, `${other} ${id}`]) this.cuts.set(link, this.nowMs + ms);
  }

  /** Gives a command or another input to a replica, unless it is down or paused. */
  use<R>(host: Host, input: (raft: Raft<string>) => R): R | undefined {
    const { replica } = host;
    const { raft } = replica;
    if (raft === undefined || host.pausedUntilMs > this.nowMs) return undefined;
    this.events++;
    const result = input(raft);
    const ready = replica.take();
    this.checks.after(replica, ready);
    for (const message of ready.sendNow) this.#send(message);
    host.proposed = host.proposed.filter((entry) => {
      if (entry.term === raft.term && entry.end <= raft.log.committedEnd) this.acknowledged.push(entry);
      return entry.term === raft.term && entry.end > raft.log.committedEnd;
    });
    this.onEvent(host, raft);
    return result;
  }

  propose(host: Host): Entry<string> | undefined {
    const entry = this.use(host, (raft) => raft.propose(`batch ${this.events}`, 1 + this.#random.below(3)));
    if (typeof entry !== 'object') return undefined;
    if (host.replica.raft !== undefined) host.proposed.push(entry);
    return entry;
  }

  step(): void {
    this.nowMs += stepMs;
    const arriving = this.#inFlight.get(this.nowMs) ?? [];
    this.#inFlight.delete(this.nowMs);
    for (const message of arriving) {
      const host = this.hosts.get(message.to);
      if (host === undefined) continue;
      if (host.pausedUntilMs > this.nowMs) this.#deliverAt(host.pausedUntilMs, message);
      else this.use(host, (raft) => raft.step(message));
    }
    for (const host of this.hosts.values()) {
      if (host.replica.raft === undefined && host.startMs <= this.nowMs) host.replica.start();
      if (host.replica.raft === undefined || host.pausedUntilMs > this.nowMs) continue;
      if (host.nextTickMs <= this.nowMs) {
        const isLate = this.nowMs - host.nextTickMs > 200;
        host.nextTickMs = this.nowMs + host.tickMs;
        this.use(host, (raft) => raft.tick(isLate));
      }
      this.#sync(host);
    }
  }

  /** Runs until `isDone` returns true, for at most `ms`. Returns whether it did. */
  run(ms: number, isDone: () => boolean = () => false): boolean {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs && !isDone();) this.step();
    return isDone();
  }

  #sync(host: Host): void {
    const { replica } = host;
    if (host.sync === undefined && replica.unsynced.length > 0) {
      const hasWrites = replica.unsynced.some(({ writes }) => writes.length > 0);
      const endMs = hasWrites
        ? Math.max(host.stalledUntilMs, this.nowMs + this.#random.below(this.weather.syncMs + 1))
        : 0;
      host.sync = { count: replica.unsynced.length, endMs };
    }
    if (host.sync === undefined || host.sync.endMs > this.nowMs) return;
    const messages = replica.sync(host.sync.count);
    const { raft } = replica;
    host.sync = undefined;
    for (const message of messages) if (replica.raft === raft) this.#send(message);
  }

  #send(message: Message<string>): void {
    const { from, to } = message;
    const { lossShare, repeatShare, lateShare, latencyMs } = this.weather;
    const random = this.#random;
    this.checks.sent(message);
    if (from === to) {
      this.use(this.hosts.get(from)!, (raft) => raft.step(message));
      return;
    }
    if ((this.cuts.get(`${from} ${to}`) ?? 0) > this.nowMs || random.unit() < lossShare) return;
    do this.#deliverAt(this.nowMs + random.below(1 + (random.unit() < lateShare ? 3_000 : latencyMs)), message);
    while (random.unit() < repeatShare);
  }

  #deliverAt(ms: number, message: Message<string>): void {
    const stepEndMs = (Math.floor(ms / stepMs) + 1) * stepMs;
    const count = this.#inFlight.get(stepEndMs)?.push(message);
    if (count === undefined) this.#inFlight.set(stepEndMs, [message]);
    else if (count > stepMessagesMax) throw new Error(`more than ${stepMessagesMax} messages arrive in one step`);
  }
}
