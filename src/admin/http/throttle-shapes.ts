/** How an HTTP worker says that a service has throttled it: in a report, or for a step in a suspension. */
import { z } from 'zod';
import { invalid } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { type Report, throttleReport } from '../../worker/attempts/report.js';

export interface ThrottleBody {
  readonly throttle?: boolean | undefined;
  readonly budget?: string | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly error?: string | null | undefined;
}

export const throttleFields: { throttle: z.ZodOptional<z.ZodBoolean>; budget: z.ZodOptional<z.ZodString> } = {
  throttle: z
    .boolean()
    .optional()
    .describe(
      'A service takes no calls now. The run uses no attempt. For "retryAfterMs" (default 5,000), no worker starts a run with its "budget", or else its key, or else its processor',
    ),
  budget: z.string().min(1).max(nameLengthMax).optional().describe('Only with "throttle". The budget to hold back'),
};

/** Returns undefined unless the body has `throttle`. */
export function throttleIn({ throttle, budget, retryAfterMs = 0, error }: ThrottleBody): Report | undefined {
  if (throttle) return throttleReport(error || 'the service takes no calls now', retryAfterMs, budget);
  if (budget !== undefined) throw invalid('the body is invalid: "budget" needs "throttle": true');
  return undefined;
}
