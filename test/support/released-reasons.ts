/** The answers in test/golden/ have each reason only as the sentence of the release that gave them. */
import { type Reason, sentenceOf } from '../../src/base/reason.js';

/** Don't change these when base/reason-sentences.ts is reworded. */
const sentences = {
  time: 'its time',
  retry: 'its next try after attempt {attempt}',
  jobTurn: 'run {run} of the same job to end',
  debounceQuiet: 'its debounce key {"key"} to be quiet',
  processorPaused: 'its paused processor {processor} to be resumed',
  attemptStop: 'its worker to stop the attempt',
  steps: '{waits|, }',
  signal: 'the signal {"name"}',
  sleep: 'the end of its sleep {"name"} at {time}',
  parts: 'its {total} parts: {succeeded} have succeeded and {failed} have failed',
  concurrency: 'the concurrency of {of}, {limit} at a time ({counts})',
  key: 'the key {"key"}',
  limitCounts: 'running: {running}, earlier runs that wait for a worker: {ahead}, waiting for the limit: {waiting}',
  noWorker: 'a worker with a processor {processor}; none is connected',
  allUpstreams: '{waits|; }',
  anyUpstream: '{waits|; or }',
  upstreamSuccess: '{job} to succeed',
};

/** Returns a run or a job as those releases showed it. So a comparison depends on its reason, not on today's wording. */
export function asReleased({ waitReason, ...shown }: { readonly waitReason?: Reason | undefined }): object {
  if (waitReason === undefined) return shown;
  return { ...shown, waitsFor: sentenceOf(waitReason, sentences) ?? JSON.stringify(waitReason) };
}
