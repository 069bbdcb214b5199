/**
 * Entry point `taskd/testing`: helpers for testing processors, extensions and applications. They work with any test runner. The
 * code of the test server is loaded only by its thread.
 */

export { checkPicker, type PickerTraits } from '../discovery/check-picker.js';
export { startTestServer, type TestServer } from '../embedded/test-server.js';
export type { PayloadCodec } from '../model/payload.js';
export type { RunStep } from '../model/steps.js';
export type { RetryDecision, RetryRule } from './attempts/retry-rule.js';
export {
  AttemptStopped,
  NonRetryable,
  RetryAfter,
  type StopCause,
  Suspended,
  Throttled,
} from './attempts/run-error.js';
export type { Middleware } from './processors/middleware.js';
export type {
  BytesProcessor,
  JsonProcessor,
  ManagedProcessor,
  Processor,
  ProcessorContext,
  ProcessorType,
  SchemaProcessor,
  TaskContext,
} from './processors/processor.js';
export { StepCancelled, StepFailed } from './steps/step-errors.js';
export type { AttemptOptions, TestSignal } from './testing/attempt-options.js';
export type { AttemptOutcome, MailboxOutcome } from './testing/attempt-outcome.js';
export { type CodecCases, checkCodec } from './testing/check-codec.js';
export { checkOpenRuns, type OpenRunsOptions, type OpenRunsReport, type UnfitRun } from './testing/check-open-runs.js';
export { checkProcessorType, type ProcessorTypeCases } from './testing/check-processor-type.js';
export { checkRetryRule, type RetryRuleCases } from './testing/check-retry-rule.js';
export { runProcessor } from './testing/run-processor.js';
export type { TestPayment } from './testing/test-payments.js';
export type { TestRun } from './testing/test-run.js';
