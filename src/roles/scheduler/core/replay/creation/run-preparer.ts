import { type LabelList, labelValue } from '../../../../../model/labels.js';
import { lackLabelOf } from '../../../../../model/lack-labels.js';
import {
  replayRulesDeclarations,
  replayRulesDefaults,
  replayRulesOutcomes,
} from '../../../../../model/replay-rules.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { computedProblem, keyHolder } from '../../derived/computed-settings.js';
import {
  type Computed,
  computableBits,
  computedBits,
  fixedBits,
  fixedLabels,
  fixedPolicy,
  hasBegun,
  lackedBits,
  named,
  namesOf,
  noComputed,
  noPolicy,
  offeredBits,
  openSubmitBits,
  ownLabelsIn,
  ownUsesIn,
  partsBits,
  policyBits,
  taskOf,
} from '../../derived/fixed-settings.js';
import { heirOf } from '../../derived/heirs.js';
import { supersededBits } from '../../derived/job-settings.js';
import { freeKeyRefusal } from '../../derived/key-refusals.js';
import { startBits } from '../../derived/start-settings.js';
import { routeOf } from '../../tables/apps/route.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { callerConflict } from '../../tables/relations/run-lines.js';
import { attemptBits, changeSpec, type RunSpec } from '../../tables/runs/retry-policy.js';
import { Flag, Place, Trait } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import { labelUnprepared, setLackLabels } from '../runs/lack-labelling.js';
import { storeDefaults } from '../runs/run-defaults.js';
import type { RunMachine } from '../runs/run-machine.js';
import { cancelSubmittedRivals } from './cancel-rivals.js';
import { LateStarter } from './late-starter.js';

const { RunState } = taskd;
/** These concern a parent together with its parts. */
const wholeBits = partsBits | Bit.ordered | Bit.finishWithinMs;

/** Replay's part in preparations: gives runs their task's fixed settings. See fixed-settings.ts and preparations.ts. */
export class RunPreparer {
  readonly starter: LateStarter;
  readonly #state: ShardState;
  readonly #machine: RunMachine;

  constructor(state: ShardState, machine: RunMachine) {
    this.#state = state;
    this.#machine = machine;
    this.starter = new LateStarter(state, machine);
  }

  /**
   * Gives a new run the constants that it lacks, before it joins a line or a queue. Returns true if it has got any. For a
   * child, `heldKeys` is `Caller.held_keys`.
   */
  created(row: number, isDebounced = false, heldKeys?: readonly string[]): boolean {
    const task = taskOf(this.#state, row);
    if (task === undefined) return false;
    let lacked = offeredBits(this.#state, row, task);
    if (task.bits & Bit.startWithinMs && !isDebounced)
      lacked |= openSubmitBits(this.#state, row, task) & Bit.startWithinMs;
    if (lacked === 0) return false;
    let later = lacked & (computedBits(task.current) | Bit.idempotencyKey | startBits);
    if (later & Bit.key) later |= Bit.ordered;
    if (later !== 0) this.#state.observer?.preparations.add(row);
    let bits = lacked & ~later;
    if (bits === 0) return false;
    const policy = this.#policyFor(row, task, bits, noComputed, isDebounced);
    if (this.#isBehindCaller(row, bits, policy, heldKeys)) {
      policy.ordered = false;
      if (this.#state.rules >= replayRulesOutcomes) {
        // Its RunPrepared refuses it, once it has its labels.
        bits &= ~Bit.ordered;
        if (later === 0) this.#state.observer?.preparations.add(row);
      }
    }
    this.#give(row, task, bits, noComputed, policy);
    return true;
  }

  /** For a run that is too far on its way for `created`. It gets all that it lacks from a RunPrepared. */
  review(row: number): void {
    if (lackedBits(this.#state, row) !== 0) this.#state.observer?.preparations.add(row);
  }

  /** RunPrepared. */
  prepared(message: taskd.RunPrepared, offset: number, appendMs: number): boolean {
    const { runs, gates, lines, debounces, relations, finishDeadlines, recencies, scheduledRivals, rules } =
      this.#state;
    const { waiting } = this.#machine;
    const row = runs.find(message.run);
    const task = row === 0 || runs.hasFlag(row, Flag.INVALID) ? undefined : taskOf(this.#state, row);
    const bits = task?.newest === message.hash ? lackedBits(this.#state, row, task) : 0;
    if (bits === 0 || runs.argumentsAt(row) !== message.argumentsAt || computedProblem(message) !== '') return false;
    if (message.isPostponed) {
      labelUnprepared(this.#state, row);
      return true;
    }
    const mayHaveHeir = bits & startBits && message.error === '' && message.keyHolder == null;
    const heir = mayHaveHeir ? heirOf(this.#state, row, task!, bits, message) : undefined;
    if (heir !== (message.heir ?? undefined)) return false;
    if (bits & Bit.idempotencyKey && !this.#takeKey(row, task!, message, appendMs)) return false;
    if (message.error === '' && message.keyHolder != null) {
      waiting.stopWaiting(row);
      // It needs no lack label, because it keeps nothing that a search should find.
      changeSpec(this.#state, row, { inherited: this.#state.specs.at(runs.spec.get(row)).inherited | bits });
      this.#machine.ends.endAsDuplicate(row, message.keyHolder, offset, appendMs);
      return true;
    }
    if (heir !== undefined) return this.#leaveTo(runs.find(heir), row, task!, bits, message, offset, appendMs);
    storeDefaults(this.#state, row, message, offset);
    const endAs = (state: taskd.RunState): true => {
      // An erasure must find the run's arguments.
      const labelsBit = rules < replayRulesDefaults ? 0 : bits & message.computed & Bit.labels;
      waiting.stopWaiting(row);
      if (labelsBit !== 0) this.#give(row, task!, labelsBit, message, noPolicy);
      this.#machine.ends.end(row, state, offset, appendMs);
      return true;
    };
    if (message.error !== '') return endAs(RunState.DEAD);
    const before = runs.policyOf(row) ?? noPolicy;
    const isDebounced = debounces.of(row) !== undefined;
    const policy = this.#policyFor(row, task!, bits, message, isDebounced);
    if (this.#isBehindCaller(row, bits, policy, relations.callers.get(row)?.heldKeys)) {
      if (rules >= replayRulesOutcomes) return endAs(RunState.REFUSED);
      policy.ordered = false;
    }
    if (bits & Bit.overlap && this.#wouldCancelCaller(row, task!, policy)) policy.overlap = 0;
    let lacked = bits & computedBits(task!.current) & ~message.computed;
    if (lacked & Bit.labels && this.#dropUnlabelledUses(row, policy)) lacked |= Bit.uses;
    const isNewRival = scheduledRivals.awaitsKey(row);
    const changesLines = isNewRival || policy.key !== before.key || policy.ordered !== before.ordered;
    const isDue = runs.state.get(row) === RunState.READY || runs.hasPlace(row, Place.HELD);
    if (isDue) waiting.stopWaiting(row);
    gates.release(row);
    if (changesLines) waiting.leaveLines(row);
    this.#give(row, task!, bits | lacked, message, policy);
    setLackLabels(runs, row, lacked);
    relations.undecided.delete(row);
    let passed: number | undefined;
    if (changesLines) {
      if (rules >= replayRulesOutcomes) passed = lines.joinById(row, (each) => hasBegun(this.#state, each));
      if (passed === undefined) lines.joinAt(row, offset);
      recencies.rekeyed(row);
      if (isNewRival) cancelSubmittedRivals(this.#state, this.#machine, row, offset, appendMs);
    }
    if (changesLines || bits & Bit.overlap) scheduledRivals.joined(row);
    const waitsAnew = (bits & startBits) !== 0 && this.starter.begin(row, task!, bits, message, offset, appendMs);
    const dueMs = runs.due.get(row);
    const clock = dueMs > appendMs && runs.waitsSince.get(row) === 0 ? 'wall' : 'log';
    if (bits & Bit.startWithinMs) this.#state.deadlines.begin(row, dueMs, clock);
    if (policy.finishWithinMs !== before.finishWithinMs) {
      // The time counts from now, or an old backlog would be overdue at once.
      finishDeadlines.remove(row);
      finishDeadlines.begin(row, Math.max(dueMs, appendMs), clock);
    }
    const isParked = runs.hasFlag(row, Flag.PARKED);
    if (lines.predecessor(row) !== 0) waiting.scheduleNext(waiting.turns.withdraw(row));
    if ((isDue && !waitsAnew) || (isParked && !runs.hasFlag(row, Flag.PARKED))) waiting.due(row);
    if (passed) this.#stepBack(passed);
    if (bits & startBits) this.starter.replaceEarlier(row, bits, offset, appendMs);
    return true;
  }

  /** Ends the run as a duplicate of the run in the row `heir`. A debounced heir takes its arguments, defaults and labels. */
  #leaveTo(
    heir: number,
    row: number,
    task: TaskEntry,
    bits: number,
    message: taskd.RunPrepared,
    offset: number,
    appendMs: number,
  ): true {
    const { runs, specs } = this.#state;
    if (bits & Bit.debounce && this.starter.update(heir, row, task, offset, appendMs)) {
      storeDefaults(this.#state, heir, message, offset);
      const own = runs.terms.labelsOf(row);
      const labelsBit = bits & Bit.labels & (message.computed | ~computedBits(task.current));
      if (labelsBit !== 0) this.#give(row, task, labelsBit, message, noPolicy);
      this.updated(heir, specs.at(runs.spec.get(row)), this.starter.moveLabels(heir, row, own));
    }
    changeSpec(this.#state, row, { inherited: specs.at(runs.spec.get(row)).inherited | bits });
    this.starter.endFor(heir, row, offset, appendMs);
    return true;
  }

  /** A child that is a rival of one of its callers goes without its task's `overlap`. */
  #wouldCancelCaller(row: number, { appId, name }: TaskEntry, { key, overlap }: taskd.RunPolicy): boolean {
    const heldKeys = this.#state.relations.callers.get(row)?.heldKeys ?? [];
    return callerConflict({ appId, processor: name, policy: { key, overlap } }, heldKeys) !== '';
  }

  /** The run is no longer the first of its ordered key, so it gives up what it has taken on its way to a lease. */
  #stepBack(row: number): void {
    const { runs, gates } = this.#state;
    const { waiting } = this.#machine;
    const isDue = runs.state.get(row) === RunState.READY || runs.hasPlace(row, Place.HELD);
    const isParked = runs.hasFlag(row, Flag.PARKED);
    if (isDue) waiting.stopWaiting(row);
    gates.release(row);
    waiting.scheduleNext(waiting.turns.withdraw(row));
    if (isDue || (isParked && !runs.hasFlag(row, Flag.PARKED))) waiting.due(row);
  }

  /** Gives the run the message's idempotency key, unless another run has it. Returns false if the owner has expected otherwise. */
  #takeKey(row: number, { name, current }: TaskEntry, message: taskd.RunPrepared, appendMs: number): boolean {
    const { runs, queues, relations } = this.#state;
    const { idempotencyKey: key, keyHolder: expected } = message;
    if (keyHolder(this.#state, row, key) !== (expected ?? undefined)) return false;
    if (key === '' || expected != null) return true;
    const { app } = queues.of(row);
    if (freeKeyRefusal(this.#state, app.id, key) !== undefined) return false;
    const fingerprint = this.#state.keptFingerprints.of(row);
    this.#state.keptFingerprints.evict(row);
    relations.keys.set(row, app.id, key);
    // The period counts from now, so that it outlasts the preparation of the duplicates in an old backlog.
    const periodMs = current!.idempotencyMs ?? 0;
    const keys = this.#state.idempotencyKeysOf(app);
    return keys.add(key, runs.id.get(row), appendMs, periodMs, undefined, name, fingerprint);
  }

  /** A run without its task's labels would wait for ever for the task's budgets that count by one. True if it has dropped any. */
  #dropUnlabelledUses(row: number, policy: taskd.RunPolicy): boolean {
    const { runs, specs, queues } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    const labels = fixedLabels(runs.terms.labelsOf(row), spec, []);
    const own = namesOf(ownUsesIn(runs.policyOf(row)?.uses ?? [], spec));
    const { length } = policy.uses;
    policy.uses = policy.uses.filter(({ name }) => {
      const per = queues.of(row).app.budgets.get(name!)?.per;
      return !per || own.includes(name!) || labelValue(labels, per) !== undefined;
    });
    return policy.uses.length < length;
  }

  // What makes a run's settings outdated. Call these before `created` or `review`.

  /**
   * The run has other arguments than those from which its settings were computed. With `keepsLabels`, it has its labels until
   * new ones are computed, so that an erasure finds it even if its arguments are refused.
   */
  argumentsChanged(row: number, { keepsLabels }: { readonly keepsLabels?: boolean } = {}): void {
    const { runs, specs } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    if ((spec.inherited & computableBits) === 0) return;
    const { current } = taskOf(this.#state, row) ?? {};
    let bits = current === undefined ? computableBits : computedBits(current);
    // With the new labels, it can have the budgets that it went without.
    if (labelValue(runs.terms.labelsOf(row), lackLabelOf('uses').name) !== undefined) bits |= Bit.uses;
    // A search for the labels of the other arguments must not find this run.
    if (!keepsLabels && current !== undefined && bits & spec.inherited & Bit.labels)
      runs.terms.setLabels(row, fixedLabels(runs.terms.labelsOf(row), spec, []));
    this.#outdate(row, bits);
  }

  /** A submission with the spec `update` has replaced the arguments of a debounced run, and its labels if it `hasLabels`. */
  updated(row: number, update: RunSpec, hasLabels: boolean): void {
    const { runs, specs, rules } = this.#state;
    if (rules < replayRulesDeclarations) return;
    const { inherited, outdated } = specs.at(runs.spec.get(row));
    const ofUpdate = update.inherited & Bit.labels;
    if (hasLabels && (inherited & Bit.labels || ofUpdate)) {
      changeSpec(this.#state, row, {
        inherited: (inherited & ~Bit.labels) | ofUpdate,
        outdated: outdated & ~Bit.labels,
        ownLabels: update.ownLabels,
      });
    }
    // As for a submission with the task, the run keeps its key and its budgets.
    if (ofUpdate === 0) this.#outdate(row, Bit.labels & computedBits(taskOf(this.#state, row)?.current));
    this.review(row);
  }

  /** A JobRun or a RunReplay has added these labels to the run. */
  labelsAdded(row: number, labels: LabelList): void {
    const { runs, specs, rules } = this.#state;
    const { inherited, ownLabels, passedLabels } = specs.at(runs.spec.get(row));
    if (labels.length === 0 || rules < replayRulesDeclarations) return;
    const isKept = (name: string): boolean => labelValue(labels, name) === undefined;
    changeSpec(this.#state, row, {
      ownLabels: inherited & Bit.labels ? [...ownLabels.filter(isKept), ...namesOf(labels)].sort() : [],
      passedLabels: passedLabels.filter(isKept),
    });
  }

  /** The run is a new one of `job`. What the job has from an earlier declaration doesn't hold for it. */
  fired(row: number, job: Job): void {
    const task = taskOf(this.#state, row);
    if (task !== undefined) this.#outdate(row, supersededBits(task, job));
  }

  /** The parent goes on to a summary of another task, or its replay returns to its parts. */
  taskChanged(row: number): void {
    const { runs, specs, rules } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    if (rules < replayRulesDeclarations) return;
    const labels = runs.terms.labelsOf(row);
    const own = namesOf(ownLabelsIn(labels, spec));
    // The labels stay, because an erasure must find the parent's arguments.
    changeSpec(this.#state, row, { passedLabels: namesOf(labels).filter((name) => !own.includes(name)) });
    this.#outdate(row, (fixedBits | attemptBits) & ~wholeBits);
  }

  #outdate(row: number, bits: number): void {
    const { runs, specs, rules } = this.#state;
    const { inherited, outdated } = specs.at(runs.spec.get(row));
    if ((bits & inherited & ~outdated) === 0 || rules < replayRulesDeclarations) return;
    changeSpec(this.#state, row, { outdated: outdated | (bits & inherited) });
  }

  #policyFor(
    row: number,
    { current }: TaskEntry,
    bits: number,
    computed: Computed,
    isDebounced: boolean,
  ): taskd.RunPolicy {
    const { runs, specs, relations, journals } = this.#state;
    if (relations.groups.has(row)) bits &= ~wholeBits;
    if (isDebounced) bits &= ~(partsBits | Bit.ordered);
    if (runs.hasTrait(row, Trait.PART) || journals.hasEntries(row)) bits &= ~partsBits;
    return fixedPolicy(runs.policyOf(row) ?? noPolicy, specs.at(runs.spec.get(row)), current!, computed, bits);
  }

  /** True if its task's order would make a child wait for ever behind one of its callers. */
  #isBehindCaller(row: number, bits: number, { ordered, key }: taskd.RunPolicy, heldKeys?: readonly string[]): boolean {
    return (bits & Bit.ordered) !== 0 && ordered && !!heldKeys?.includes(this.#state.lines.orderedPlace(row, key));
  }

  /** The run must not be in a line, at a gate or in a ready queue. */
  #give(row: number, { current }: TaskEntry, bits: number, computed: Computed, policy: taskd.RunPolicy): void {
    const { runs, specs, queues, jobs, relations } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    let { ownLabels, ownUses, passedLabels } = spec;
    if (bits & Bit.priority) runs.priority.set(row, current!.priority);
    if (bits & Bit.uses && !(spec.inherited & Bit.uses)) ownUses = namesOf(runs.policyOf(row)?.uses ?? []);
    if (bits & Bit.labels) {
      const labels = runs.terms.labelsOf(row);
      const ofTask = [...(current!.policy?.labels ?? []), ...computed.labels];
      ownLabels = namesOf(ownLabelsIn(labels, spec));
      passedLabels = passedLabels.filter((name) => named(ofTask, [name]).length === 0);
      runs.terms.setLabels(row, fixedLabels(labels, spec, ofTask));
    }
    if (bits & computableBits) setLackLabels(runs, row, 0, bits);
    const origins = { inherited: spec.inherited | bits, outdated: spec.outdated & ~bits };
    const waivable = spec.waivable | (bits & ~spec.inherited & (Bit.ordered | Bit.uses));
    changeSpec(this.#state, row, { ...origins, waivable, ownLabels, ownUses, passedLabels });
    runs.watches.touch(row);
    if ((bits & (policyBits | Bit.startWithinMs | Bit.overlap)) === 0) return;

    const before = runs.policy.get(row);
    runs.setPolicy(row, runs.policies.internDecoded(policy));
    if (before !== 0) runs.policies.release(before);
    const mayBeParent = !runs.hasTrait(row, Trait.PART) && !relations.groups.has(row);
    if (mayBeParent) relations.expectParts(runs, row);
    const { index, app, processor, needsArtifacts, route } = queues.of(row);
    const pinned = relations.pinned.has(row) ? route?.worker : undefined;
    const next = routeOf(policy, jobs.nameAt(runs.job.get(row)), pinned);
    if (next === route) return;
    runs.queue.set(row, queues.internName(app.id, processor, needsArtifacts, next));
    queues.release(index);
  }
}
