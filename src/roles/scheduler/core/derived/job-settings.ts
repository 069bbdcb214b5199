/** How the settings of a job combine with those of its task. */

import { ladderDefaultMs } from '../../../../model/retry-defaults.js';
import { catalogue, isSet } from '../../../../model/setting-catalogue.js';
import { Bit, isOwn } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { RunSpec } from '../tables/runs/retry-policy.js';
import type { Tables } from '../tables/shard-state.js';
import { appliedLimitsOf, type LimitState } from '../tables/tasks/applied-limits.js';
import type { TaskEntry } from '../tables/tasks/task-table.js';
import { followedSpec, removedBits } from './attempt-settings.js';
import {
  computedBits,
  fixedBits,
  fixedLabels,
  fixedPolicy,
  joined,
  namesOf,
  noComputed,
  noPolicy,
  ownUsesIn,
  singleNames,
  taskOf,
  unsettledBits,
  withoutOwn,
} from './fixed-settings.js';

type State = Tables<'runs' | 'queues' | 'specs' | 'tasks'>;

function jobPolicyOf({ runs }: Tables<'runs'>, { runPolicy }: Job): taskd.RunPolicy {
  return runPolicy === 0 ? noPolicy : runs.policies.at(runPolicy);
}

/** The bits of the settings that the job's new runs take from the task again, because its declaration is newer than the job. */
export function supersededBits(task: TaskEntry, { version }: Job): number {
  return task.changedAt < version ? 0 : (task.bits & fixedBits) | removedBits(task, version);
}

/** See `JobView.applied`. */
export function appliedSettings(state: State & LimitState, job: Job): taskd.AppliedSettings.$Properties | null {
  const { processor, priority, policy: stored } = job.put!;
  const task = state.tasks.find(job.appId, processor);
  if (task?.current === undefined) return null;
  const spec = state.specs.at(job.spec);
  const own = jobPolicyOf(state, job);
  // A function gives the same result for the same arguments, as far as the server can tell.
  const computed = computedBits(task.current);
  const superseded = supersededBits(task, job) & spec.inherited & fixedBits & ~computed;
  const bits = withoutOwn(state, task, unsettledBits(spec, task) | superseded, spec, priority, own);
  const policy = fixedPolicy(own, spec, task.current, noComputed, bits);
  const labels = stored?.labels ?? [];
  const { concurrency, rate = null, share } = appliedLimitsOf(state, job);
  const { attemptsMax, delaysMs, timeoutMs } = followedSpec(spec, task, job.version) ?? spec;
  return {
    retry: { attemptsMax, delaysMs: delaysMs === ladderDefaultMs ? [] : [...delaysMs] },
    timeoutMs,
    priority: bits & Bit.priority ? task.current.priority : priority,
    policy: {
      ...policy,
      ...{ concurrency, rate, share },
      startWithinMs:
        policy.startWithinMs || (spec.explicit & Bit.startWithinMs ? 0 : (task.current.policy?.startWithinMs ?? 0)),
      key: bits & computed & Bit.key ? '' : policy.key,
      labels: [...(bits & Bit.labels ? fixedLabels(labels, spec, task.current.policy?.labels ?? []) : labels)],
    },
  };
}

/** The bits of the settings that a run has from its task, and that a change of its job leaves as they are. */
function keptBits(state: State, row: number, job: Job): number {
  const task = taskOf(state, row);
  if (task === undefined || task.name !== job.put!.processor) return 0;
  const { runs, specs } = state;
  const [ofJob, policy] = [specs.at(job.spec), jobPolicyOf(state, job)];
  let bits = specs.at(runs.spec.get(row)).inherited & task.bits & (~ofJob.inherited | computedBits(task.current));
  for (const name of singleNames) if (isOwn(ofJob, Bit[name], isSet(policy[name]))) bits &= ~Bit[name];
  return bits;
}

/** The policy that a changed job has for one of its runs. */
export function policyForRun(state: State, row: number, job: Job): taskd.RunPolicy {
  const ofJob = jobPolicyOf(state, job);
  const bits = keptBits(state, row, job);
  if (bits === 0) return ofJob;
  const { runs, specs } = state;
  const ofRun = runs.policyOf(row) ?? noPolicy;
  const policy = new taskd.RunPolicy(ofJob);
  for (const name of singleNames) if (bits & Bit[name]) Reflect.set(policy, name, ofRun[name]);
  if ((bits & Bit.uses) === 0) return policy;
  const { ownUses } = specs.at(runs.spec.get(row));
  const ofTask = ofRun.uses.filter(({ name }) => !ownUses.includes(name!));
  policy.uses = joined(catalogue.uses.max!, ownUsesIn(ofJob.uses, specs.at(job.spec)), ofTask);
  return policy;
}

/** How a run's spec changes when it takes the settings with these bits from `policyForRun`. Replay rules 28 or later. */
export function takenOrigins(state: State, row: number, job: Job, bits: number): Partial<RunSpec> {
  const { runs, specs } = state;
  const [ofRun, ofJob] = [specs.at(runs.spec.get(row)), specs.at(job.spec)];
  const taken = bits & ~keptBits(state, row, job);
  const inherited = (ofRun.inherited & ~taken) | (ofJob.inherited & taken);
  return {
    inherited,
    explicit: (ofRun.explicit & ~taken) | (ofJob.explicit & taken),
    outdated: ofRun.outdated & inherited,
    waivable: ofRun.waivable & ~taken,
    ownUses: inherited & Bit.uses ? namesOf(ownUsesIn(jobPolicyOf(state, job).uses, ofJob)) : [],
  };
}
