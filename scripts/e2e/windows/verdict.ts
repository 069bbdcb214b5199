/** Decides whether the quick suite has passed in Wine. */
import type { WineFault } from './wine-faults.js';

/** What `npm test -- --save-results` writes for each file. A name is that of a test, ` > `, and that of an assertion. */
export interface Outcome {
  readonly file: string;
  readonly hasEnded: boolean;
  readonly passed: number;
  readonly failed: readonly string[];
  readonly skipped: readonly string[];
}

const skippedFilesMax = 50;

/** `faults` are those that this Wine was seen to have. They excuse only the tests that they name. */
export function judge(outcomes: readonly Outcome[], faults: readonly WineFault[]): { isOk: boolean; text: string } {
  const failures = new Set(outcomes.flatMap(({ file, failed }) => failed.map((name) => `${file}: ${name}`)));
  const lines = ["Wine's own faults, each just seen without taskd's code, and the tests that failed through them:"];
  for (const { what, tests } of faults) {
    lines.push(`  ${what}`);
    for (const test of tests) {
      const excused = [...failures].filter((failure) => `${failure} > `.startsWith(`${test} > `));
      for (const failure of excused) failures.delete(failure);
      if (excused.length > 0) lines.push(`    ${test}`);
    }
  }
  for (const { file, hasEnded } of outcomes) if (!hasEnded) failures.add(`${file} did not run to its end`);
  lines.push(`Other failures: ${failures.size}`, ...Array.from(failures, (failure) => `  ${failure}`));

  const skipping = outcomes.filter(({ skipped }) => skipped.length > 0);
  const whole = skipping.filter(({ passed, failed }) => passed + failed.length === 0).length;
  const counts = `${whole} wholly and ${skipping.length - whole} partly, of ${outcomes.length}`;
  lines.push(`Skipped files: ${counts}; the limit is ${skippedFilesMax} together`);
  return { isOk: failures.size === 0 && skipping.length <= skippedFilesMax, text: lines.join('\n') };
}
