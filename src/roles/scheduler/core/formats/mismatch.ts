import { stepNameLengthMax } from '../../../../model/steps.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';

/** See `LeftOff.step`. */
export interface Mismatch {
  readonly step: string;
  readonly missing: string;
  readonly lackedClass?: string;
}

export function mismatchIn(leftOff: taskd.LeftOff.$Properties | null | undefined): Mismatch | undefined {
  if (!leftOff?.step) return undefined;
  return {
    step: leftOff.step.slice(0, stepNameLengthMax),
    missing: leftOff.missing?.slice(0, stepNameLengthMax) ?? '',
    ...(leftOff.lackedClass && { lackedClass: leftOff.lackedClass.slice(0, stepNameLengthMax) }),
  };
}
