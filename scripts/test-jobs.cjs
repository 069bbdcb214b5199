'use strict';
/**
 * Decides how many processes of tests run at once. Some only compute, and others mostly wait for timers or programs, so
 * no fixed number keeps the cores busy without crowding them. This goes by the CPU time that the machine leaves unused.
 */
const { availableParallelism, cpus } = require('node:os');

const CHECK_MS = 1_000;
/** A further job starts if the machine was idle for this share of one core since the last check. */
const IDLE_CORES_MIN = 0.05;

const idleMsOfMachine = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);

/**
 * Calls `run` for each of `jobs`, in their order. One job more than there are cores always runs. Others join them one by
 * one while CPU time is left, up to `jobsMax`.
 */
async function keepCoresBusy(jobs, jobsMax, run, { cores = availableParallelism(), idleMs = idleMsOfMachine } = {}) {
  const waiting = [...jobs];
  const { promise, resolve, reject } = Promise.withResolvers();
  let running = 0;
  const fillTo = (count) => {
    for (; waiting.length > 0 && running < Math.min(count, jobsMax); running++)
      run(waiting.shift()).then(ended, reject);
    if (running === 0) resolve();
  };
  const ended = () => {
    running--;
    fillTo(cores + 1);
  };
  let checkedMs = idleMs();
  const checks = setInterval(() => {
    const beforeMs = checkedMs;
    checkedMs = idleMs();
    if (checkedMs - beforeMs >= IDLE_CORES_MIN * CHECK_MS) fillTo(running + 1);
  }, CHECK_MS);
  fillTo(cores + 1);
  await promise.finally(() => clearInterval(checks));
}

module.exports = { keepCoresBusy };
