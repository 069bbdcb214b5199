/**
 * Keeps the overrides of a name server in memory and on disk, and exchanges them with its peers. An override is an
 * operator's setting for one instance, for example to disable it.
 *
 * An operator's change is written to disk first. Only then is it applied in memory, sent to peers and watchers, and
 * acknowledged to the operator. Changes that arrive during a write are written together in the next write. If a write
 * fails, its changes don't take effect.
 *
 * A change received from a peer is applied and sent to watchers immediately, and only then written to disk. This order
 * is safe, because the peer already has the change on disk.
 *
 * Name servers periodically exchange checksums of their overrides. If two name servers have different checksums, each
 * asks the other for all of its overrides.
 */
import { loggedText } from '../../base/logged-error.js';
import type { Logger } from '../../base/logger.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { allPeers } from './core/registry-effect.js';
import { type InstanceKey, instanceKey } from './instance.js';
import type { NodeFolder } from './node-folder.js';
import { overrideFrom, overrideMessage } from './override-message.js';
import { type Override, type OverrideChange, Overrides } from './overrides.js';

/** Maximum number of overrides in one frame to a peer. */
const frameEntriesMax = 500;
/** Minimum time between two requests to the same peer for its overrides. */
const pullMs = 2_000;
const storeAgainMs = 5_000;

export interface OverrideEvents {
  /** Called when the override for the instance `target` has changed. */
  changed(target: InstanceKey): void;
  /** Sends a frame to the peer with this node id, or to every peer if `to` is `allPeers`. */
  send(to: string, body: taskd.PeerFrame.$Properties): void;
}

interface PendingChange {
  readonly target: InstanceKey;
  readonly change: OverrideChange;
  readonly wallMs: number;
  readonly resolve: (override: Override) => void;
  readonly reject: (error: unknown) => void;
}

export class OverrideStore {
  readonly overrides: Overrides = new Overrides();
  readonly #folder: NodeFolder;
  readonly #logger: Logger;
  readonly #nodeId: string;
  readonly #events: OverrideEvents;
  readonly #pulledMs = new Map<string, number>();
  /** Changes that wait for the next write. */
  #pending: PendingChange[] = [];
  #isWriting = false;
  /** True if the copy in memory contains changes that are not on disk yet. */
  #isUnstored = false;
  #triedMs = Number.NEGATIVE_INFINITY;

  constructor(folder: NodeFolder, logger: Logger, nodeId: string, events: OverrideEvents) {
    this.#folder = folder;
    this.#logger = logger;
    this.#nodeId = nodeId;
    this.#events = events;
    for (const entry of folder.overrides) this.overrides.put(entry);
  }

  /**
   * Changes the override for an instance. Resolves when the change is on this node's disk. Rejects with QUOTA if too
   * many overrides are in force, and with STORAGE_FULL or STORAGE_FAILED if the write fails. If it rejects, the
   * override is unchanged.
   */
  set(target: InstanceKey, change: OverrideChange, wallMs: number): Promise<Override> {
    return new Promise((resolve, reject) => {
      this.#pending.push({ target, change, wallMs, resolve, reject });
      if (!this.#isWriting) void this.#write();
    });
  }

  /** Compares a peer's override checksums with this node's. If they differ, asks the peer for its overrides. */
  compare(from: string, sums: readonly [number, number], nowMs: number): void {
    const [a, b] = this.overrides.hash;
    if (sums[0] === a && sums[1] === b) return;
    if (nowMs - (this.#pulledMs.get(from) ?? Number.NEGATIVE_INFINITY) < pullMs) return;
    this.#pulledMs.set(from, nowMs);
    this.#events.send(from, { overridesPull: {} });
  }

  /** Sends all overrides to a peer that asked for them. */
  answerPull(from: string): void {
    this.#sendTo(from, this.overrides.all());
  }

  /** Merges overrides from a peer. Ignores invalid ones. */
  receive(message: taskd.Overrides.$Properties): void {
    const taken: Override[] = [];
    for (const each of message.overrides ?? []) {
      const entry = overrideFrom(each);
      if (entry !== undefined && this.overrides.put(entry)) taken.push(entry);
    }
    if (taken.length === 0) return;
    this.#trim();
    this.#isUnstored = true;
    for (const entry of taken) this.#events.changed(entry);
    if (!this.#isWriting) void this.#write();
  }

  /** If the last write failed, tries again. Must be called regularly. */
  tick(nowMs: number): void {
    if (!this.#isUnstored || this.#isWriting || nowMs - this.#triedMs < storeAgainMs) return;
    this.#triedMs = nowMs;
    void this.#write();
  }

  /**
   * Repeats `#writeRound` until all changes are on disk. After a failed write, continues only if an operator has queued
   * new changes. Otherwise returns, and `tick` retries later.
   */
  async #write(): Promise<void> {
    this.#isWriting = true;
    let isRefused = false;
    while (this.#pending.length > 0 || (this.#isUnstored && !isRefused)) isRefused = !(await this.#writeRound());
    this.#isWriting = false;
  }

  /** Writes the overrides in memory together with the pending changes. Returns false if the write failed. */
  async #writeRound(): Promise<boolean> {
    const draft = this.overrides.copy();
    const applied: { readonly entry: Override; readonly resolve: (override: Override) => void }[] = [];
    const rejects: ((error: unknown) => void)[] = [];
    for (const { target, change, wallMs, resolve, reject } of this.#pending.splice(0)) {
      try {
        const entry = draft.changed(target, change, this.#nodeId, wallMs);
        draft.put(entry);
        applied.push({ entry, resolve });
        rejects.push(reject);
      } catch (error) {
        reject(error);
      }
    }
    draft.trim();
    this.#isUnstored = false;
    try {
      await this.#folder.storeOverrides([...draft.all()]);
    } catch (error) {
      this.#isUnstored = true;
      this.#logger.warn({ error: loggedText(error) }, 'the overrides could not be stored; trying again');
      for (const reject of rejects) reject(error);
      return false;
    }
    this.#publish(applied.map(({ entry }) => entry));
    for (const { entry, resolve } of applied) resolve(entry);
    return true;
  }

  #publish(entries: readonly Override[]): void {
    if (entries.length === 0) return;
    const latest = new Map<string, Override>();
    for (const entry of entries) {
      this.overrides.put(entry);
      latest.set(instanceKey(entry), entry);
    }
    this.#trim();
    this.#sendTo(allPeers, latest.values());
    for (const entry of latest.values()) this.#events.changed(entry);
  }

  #sendTo(to: string, entries: Iterable<Override>): void {
    let overrides: taskd.Override.$Properties[] = [];
    for (const entry of entries) {
      overrides.push(overrideMessage(entry));
      if (overrides.length < frameEntriesMax) continue;
      this.#events.send(to, { overrides: { overrides } });
      overrides = [];
    }
    if (overrides.length > 0) this.#events.send(to, { overrides: { overrides } });
  }

  #trim(): void {
    for (const entry of this.overrides.trim()) {
      this.#logger.warn({ ...entry }, 'an override was dropped: the cluster has too many');
      this.#events.changed(entry);
    }
  }
}
