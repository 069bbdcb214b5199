/** The worker that the demo kills. */
export const victimName = 'worker-1';
/** That worker prints this line when it has begun a run that it will never finish. */
export const stalledLine = 'stalled';
