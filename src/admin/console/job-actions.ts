import type { Action } from './actions.js';
import { pathOf } from './api.js';
import type { Job } from './generated/api.js';
import { removalNotes } from './job-notes.js';
import { mayManage, maySubmit } from './rights.js';

const jobPath = ({ app, name }: Job): string => pathOf(['apps', app, 'jobs', name]);

export const pauseJob: Action<Job> = {
  name: 'pause',
  isAllowed: mayManage,
  applies: ({ paused }) => !paused,
  perform: (job, send) => send('PATCH', jobPath(job), { paused: true }),
};

export const resumeJob: Action<Job> = {
  name: 'resume',
  isAllowed: mayManage,
  applies: ({ paused }) => paused,
  perform: (job, send) => send('PATCH', jobPath(job), { paused: false }),
};

/** Runs a job with its stored arguments. */
export const runJob: Action<Job> = {
  name: 'runNow',
  isAllowed: maySubmit,
  applies: () => true,
  perform: (job, send) => send('POST', `${jobPath(job)}/run`),
};

export const removeJob: Action<Job> = {
  name: 'remove',
  isAllowed: mayManage,
  question: 'removeSure',
  notesOn: removalNotes,
  applies: () => true,
  perform: (job, send) => send('DELETE', `${jobPath(job)}?expectedVersion=${job.version}`),
};
