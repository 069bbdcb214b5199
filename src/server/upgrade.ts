/**
 * Decides which replay rules the owner of a shard may name in its Acquire. The order of an upgrade:
 *
 * 1. Every registered server announces that it knows the rules. With `--compatible-with`, it announces older ones.
 * 2. The brokers' folders, or the cluster's topic in Kafka, are marked as needing the rules. That keeps older releases out.
 * 3. The owners write the rules into their shards.
 *
 * A crash after step 2 does no harm: the next owner repeats the steps.
 */
import { loggedText } from '../base/logged-error.js';
import { LoggedReasons } from '../base/logged-reasons.js';
import { type Instance, ownServices, schedulerService } from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import { type Release, uncheckedRelease } from '../model/releases.js';
import { replayRulesFirst } from '../model/replay-rules.js';
import { coldMs } from '../roles/nameserver/core/readiness.js';
import type { Runtime } from '../runtime/runtime.js';
import { elapse } from '../runtime/waiting.js';

/** The key in a server's registration that holds the newest replay rules that it will use. */
export const replayRulesKey = 'replayRules';

/** How long each step may delay an owner. It then takes the shard with older rules, and asks again later. */
const stepMsMax = 2_000;

export interface UpgradeOptions {
  readonly nodeId: string;
  readonly release: Release;
  readonly discovery: Promise<Registry>;
  readonly isRunning: (server: Instance) => Promise<boolean>;
  /** Step 2. Rejects if the data can't be marked now. */
  readonly raiseRules: (rules: number) => Promise<void>;
}

export class Upgrade {
  readonly #runtime: Runtime;
  readonly #options: UpgradeOptions;
  readonly #logged = new LoggedReasons();
  /** All shards ask at about the same time, and share this. */
  #marking: Promise<number> | undefined;
  #earlier: Promise<readonly Instance[]> | undefined;
  #earlierUntilMs = 0;

  constructor(runtime: Runtime, options: UpgradeOptions) {
    this.#runtime = runtime;
    this.#options = options;
  }

  /** The rules for a shard that has the rules `current`. Never rejects. */
  async rules(current: number): Promise<number> {
    const common = await this.#orElse(this.#announced([schedulerService], replayRulesFirst), replayRulesFirst);
    if (common <= Math.max(current, uncheckedRelease.rules)) return common;
    this.#marking ??= this.#mark().finally(() => (this.#marking = undefined));
    this.#marking.catch((error: unknown) => this.#waits(loggedText(error)));
    return this.#orElse(this.#marking, uncheckedRelease.rules);
  }

  async #mark(): Promise<number> {
    const rules = await this.#announced(ownServices, uncheckedRelease.rules);
    if (rules > uncheckedRelease.rules) await this.#options.raiseRules(rules);
    return rules;
  }

  /**
   * The newest rules that all servers of these services have announced. `unnamed` counts for one that names none. This
   * node's own registration is ignored, because it may be left over from before a restart.
   */
  async #announced(services: readonly string[], unnamed: number): Promise<number> {
    const { discovery, nodeId, release } = this.#options;
    const registry = await discovery;
    const earlier = await (this.#earlier ??= this.#earlierSchedulers(registry));
    const listed = (await Promise.all(services.map((service) => registry.known(service)))).flat();
    const isEarly = this.#runtime.clock.monotonicMs() < this.#earlierUntilMs;
    const unlisted = earlier.filter(
      ({ instanceId }) => isEarly && !listed.some((each) => each.instanceId === instanceId),
    );
    let common = release.rules;
    for (const { instanceId, metadata } of [...listed, ...unlisted]) {
      const rules = Number(metadata[replayRulesKey] ?? unnamed);
      if (instanceId === nodeId || rules >= release.rules) continue;
      this.#waits(`the server ${instanceId} runs an older release, or has --compatible-with`);
      common = Math.min(common, rules);
    }
    return common;
  }

  /**
   * The older schedulers that this server knew before its restart, and that still run. If the only name server has
   * restarted too, it may not list them yet. They count until its lists are complete.
   */
  async #earlierSchedulers(registry: Registry): Promise<readonly Instance[]> {
    const { nodeId, release, isRunning } = this.#options;
    const older = (await registry.earlier(schedulerService)).filter(
      ({ instanceId, metadata }) => instanceId !== nodeId && Number(metadata[replayRulesKey] ?? 0) < release.rules,
    );
    const answers = await Promise.all(older.map(isRunning));
    this.#earlierUntilMs = this.#runtime.clock.monotonicMs() + coldMs;
    return older.filter((_, i) => answers[i]);
  }

  #orElse(step: Promise<number>, fallback: number): Promise<number> {
    return Promise.race([elapse(this.#runtime.clock, stepMsMax).then(() => fallback), step.catch(() => fallback)]);
  }

  #waits(reason: string): void {
    const { name } = this.#options.release;
    if (this.#logged.add(reason)) this.#runtime.logger.info({ reason }, `the upgrade to ${name} is not complete`);
  }
}
