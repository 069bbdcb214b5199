/**
 * Notices when an execution gets a value that a library without types would give differently. Its steps may depend on
 * that value, so they keep the run from such libraries: see `Step.library_rules`.
 */

import { asBuffer } from '../../base/bytes.js';
import { untypedCopy } from '../../model/copied-error.js';
import { isJson, isPlainlyBytes } from '../../model/payload.js';
import { replayRulesLibraries } from '../../model/replay-rules.js';
import { rulesOfEntry } from '../../model/step-kinds.js';
import { areOfCodec, areOfCodedBytes, untypedTypes } from '../../model/values/detached.js';
import { mayHaveBigints } from '../../model/values/exact-json.js';
import { hasTrailer, splitPayload } from '../../model/values/trailer.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Attempt } from '../attempts/attempt.js';
import type { Step } from './journal-link.js';

export class TypedValues {
  readonly #attempt: Attempt;
  /** An HTTP worker without types gets no bytes as such, and its proxy may hold no more than a stand-in for an artifact. */
  readonly #isProxy: boolean;
  #isInputChecked = false;
  #hasAny = false;

  constructor(attempt: Attempt) {
    this.#attempt = attempt;
    this.#isProxy = attempt.standsIn;
  }

  /** Call this for each entry that was read. If its value is in an artifact, call it again with the whole value. */
  read({ kind, closes, value, valueArtifact, isBytes, errorCopy }: Step): void {
    if (closes != null && errorCopy) this.#noteError(errorCopy);
    if (this.#hasAny || closes == null || !(value || valueArtifact) || isBytes) return;
    this.#hasAny = this.#differs(
      value ?? new Uint8Array(0),
      Boolean(valueArtifact),
      kind === taskd.StepKind.STEP_KIND_RESULT,
    );
  }

  /** Returns the step to store. */
  marked(step: Step): Step {
    if (!this.#isInputChecked) this.#hasAny ||= this.#inputDiffers();
    this.#isInputChecked = true;
    if (step.errorCopy && step.kind === taskd.StepKind.STEP_KIND_FAILURE) this.#noteError(step.errorCopy);
    // The code doesn't get a status or a reply back.
    if (step.value && !step.isStatus && step.repliesTo == null)
      this.#hasAny ||= step.isBytes ? this.#isProxy : hasTrailer(step.value) && this.#differs(step.value);
    const libraryRules = rulesOfEntry(step);
    if (libraryRules > 0) return { ...step, libraryRules };
    return this.#hasAny && !step.libraryRules ? { ...step, libraryRules: replayRulesLibraries } : step;
  }

  /** An HTTP worker gets no classes of errors, but Python keeps types among their fields. */
  #noteError(copy: string): void {
    this.#hasAny ||= copy.includes('"fieldTypes":') || (!this.#isProxy && untypedCopy(copy) !== copy);
  }

  #inputDiffers(): boolean {
    const { adoption, argumentsArtifact, related, storedArguments } = this.#attempt;
    // Only the proxy that has begun the attempt had its input.
    if (adoption?.earlier !== undefined) return adoption.earlier.storedSteps === 0;
    if (this.#differs(storedArguments, argumentsArtifact !== '')) return true;
    return Object.values(related.after ?? {}).some(({ value }) => this.#differs(value as Uint8Array, false, true));
  }

  #differs(payload: Uint8Array | string, isArtifact = false, isResult = false): boolean {
    if (typeof payload === 'string') return mayHaveBigints(payload);
    const { body, types } = splitPayload(payload);
    if (types !== '') return areOfCodec(types) ? areOfCodedBytes(types) : types !== untypedTypes;
    if (this.#isProxy) return isArtifact || (isResult && isPlainlyBytes(body));
    return isJson(this.#attempt.stepHost!.format) && mayHaveBigints(asBuffer(body).toString('latin1'));
  }
}
