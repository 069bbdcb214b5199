/** A new owner of a shard is never laxer than the old one, however it has got its state. */

import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { encode, Harness, Outcome } from './harness.js';

const { OUTCOME_SUCCEEDED: ok, OUTCOME_FAILED: failed } = Outcome;
const ways = ['a follower', 'a checkpoint', 'the same process'] as const;

function takeOver(h: Harness, way: (typeof ways)[number]): void {
  if (way === 'a follower') Object.assign(h, { core: h.replica() });
  if (way === 'a checkpoint') {
    const { core } = new Harness();
    core.checkpoints.load(h.core.checkpoints.save(), h.nowMs);
    Object.assign(h, { core });
  }
  h.acquire('next');
}

function owned(): Harness {
  const h = new Harness();
  h.acquire();
  return h;
}

const sent = (h: Harness): number[] => h.take('dispatch').map(({ run }) => run);
const putJob = (overlap: taskd.Overlap) =>
  encode.put({ cron: 'every 1000000000', jobPolicy: { overlap }, retry: { attemptsMax: 3 } });

/** The job stops allowing overlaps just before the owner decides leases that never reach the log. */
function forbidOverlap(h: Harness, makeReady: () => void): void {
  h.append([putJob(taskd.Overlap.OVERLAP_QUEUE_ALL)], BatchClass.CLIENT);
  const accepted = h.core.decide(h.wallMs, h.nowMs);
  makeReady();
  h.core.decide(h.wallMs, h.nowMs);
  h.append(accepted, BatchClass.OWNER);
}

for (const way of ways) {
  for (const hasStarted of [true, false]) {
    t.test(`${way}: a suspect that ${hasStarted ? 'executes' : 'is sent again'} keeps its worker to itself`, (t) => {
      const h = owned();
      h.client(encode.submit({}));
      for (const name of ['first', 'second']) {
        h.worker(name);
        h.pass(13_000);
      }
      sent(h);
      h.worker();
      const { run, token } = h.dispatch();
      const other = h.client(encode.submit({}));
      takeOver(h, way);
      const session = h.worker('w', {}, hasStarted ? [token] : []);
      t.same(sent(h), hasStarted ? [] : [run]);
      h.report(session, { run, token, outcome: ok });
      t.same(sent(h), [other]);
      t.end();
    });
  }

  t.test(`${way}: runs that are sent again count for their key's rate again`, (t) => {
    const h = owned();
    const policy = { key: 'k', rate: { count: 2, perMs: 1_000 } };
    const runs = Array.from({ length: 4 }, () => h.client(encode.submit({ policy })));
    h.worker();
    t.same(sent(h), runs.slice(0, 2));
    h.nowMs += 5_000;
    takeOver(h, way);
    const session = h.worker();
    const first = sent(h);
    t.equal(first.length, 2);
    h.pass(1_000, [session]);
    t.same(
      [...first, ...sent(h)].sort((a, b) => a - b),
      runs,
    );
    t.end();
  });

  t.test(`${way}: runs whose leases were never stored follow their job's new overlap`, (t) => {
    const h = owned();
    h.client(putJob(taskd.Overlap.OVERLAP_ALLOW));
    h.worker();
    const runs: number[] = [];
    forbidOverlap(h, () => {
      for (let i = 0; i < 3; i++) runs.push(h.append([encode.run()], BatchClass.CLIENT));
    });
    takeOver(h, way);
    const session = h.worker();
    for (const run of runs) {
      const dispatches = h.take('dispatch');
      if (
        !t.same(
          dispatches.map((each) => each.run),
          [run],
        )
      )
        break;
      h.report(session, { run, token: dispatches[0]!.token, outcome: ok });
    }
    t.end();
  });

  t.test(`${way}: a retry whose lease was never stored waits for a later run that executes`, (t) => {
    const h = owned();
    h.client(putJob(taskd.Overlap.OVERLAP_ALLOW));
    const before = h.worker();
    const [retry, { run, token }] = [0, 1].map(() => {
      h.client(encode.run());
      return h.dispatch();
    }) as [DispatchEffect, DispatchEffect];
    h.report(before, { run: retry.run, token: retry.token, outcome: failed, retryAfterMs: 100 });
    forbidOverlap(h, () => (h.nowMs += 1_000));
    takeOver(h, way);
    const session = h.worker('w', {}, [token]);
    h.pass(1_000, [session]);
    t.same(sent(h), []);
    h.report(session, { run, token, outcome: ok });
    t.same(sent(h), [retry.run]);
    t.end();
  });
}
