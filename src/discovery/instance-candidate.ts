import type { Instance } from './instance.js';
import type { Candidate } from './picker.js';

/** A registered instance, in the form that pickers work with. */
export interface InstanceCandidate extends Candidate {
  /** The instance that this candidate stands for, with the addresses to call. */
  readonly instance: Instance;
}

const known = new WeakMap<readonly Instance[], readonly InstanceCandidate[]>();

/**
 * Returns the instances of one service as candidates for a picker. The same `instances` array always gives the same
 * result array, because pickers rebuild their state whenever they get a different array.
 */
export function candidatesOf(instances: readonly Instance[]): readonly InstanceCandidate[] {
  let candidates = known.get(instances);
  if (candidates === undefined) {
    candidates = instances.map(candidateOf);
    known.set(instances, candidates);
  }
  return candidates;
}

function candidateOf(instance: Instance): InstanceCandidate {
  const { instanceId, weight, zone, incarnation, health } = instance;
  return {
    id: instanceId,
    weight,
    zone,
    incarnation,
    isSuspect: health === 'suspect',
    isDisabled: health === 'draining' || health === 'disabled',
    instance,
  };
}
