import { lineOf } from '../../../src/admin/alarms/alarm-text.js';
import { ErrorCode } from '../../../src/base/errors.js';
import type { AlarmMessage } from '../../../src/model/alarm-rules.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onSplitStage, type SplitStage, shardOf } from '../../roles/scheduler/split/split-stage.js';
import { taskctl } from '../../support/stage-taskctl.js';
import t from '../../support/tap.js';

const noop = (): void => {};
const fail = (): never => {
  throw new Error('no template');
};

/** Plays with a receiver of the default alarms. */
function withAlarms(play: (stage: SplitStage, sent: readonly AlarmMessage[]) => Promise<void>): Promise<void> {
  const sent: AlarmMessage[] = [];
  const send = async (_: string, message: AlarmMessage): Promise<void> => void sent.push(message);
  const outlet = { settings: { receivers: ['chat'], rules: [] }, send };
  return onSplitStage((stage) => play(stage, sent), { alarms: { outlet } });
}

t.test('the figures of a split app are merged, and its failing processor has one alarm', (t) =>
  withAlarms(async (stage, sent) => {
    const { client } = stage;
    await stage.worker({ noop, fail, slow: () => stage.elapse(1_024) });
    await stage.split(3);
    const failing = await stage.submit(18, { processor: 'fail', retry: { delaysMs: [3_600_000] } });
    t.equal(new Set(failing.map(shardOf)).size, 3);
    await stage.submit(6, { processor: 'slow' });
    await client.runs.submit('b', { processor: 'absent' });
    await stage.elapse(60_000);

    const own = await client.apps.processors('a');
    t.match(own.processors, [
      { name: 'fail', retryWait: 18, failed: 18, failedShare: 1, isFailing: true, duration: null, workers: 1 },
      { name: 'noop', isFailing: false },
      { name: 'slow', succeeded: 6, failedShare: 0, duration: { p50Ms: 1_117, p95Ms: 1_117 }, isSlower: false },
    ]);
    const { processors, missingShards } = await client.apps.processors();
    t.match(processors, { length: 4, 0: { failed: 18 }, 3: { app: 'b', name: 'absent', ready: 1, isUnserved: true } });
    t.strictSame(missingShards, []);
    await t.rejects(client.apps.processors('c'), { code: ErrorCode.NOT_FOUND });
    t.match(await taskctl(stage, 'apps processors'), /^a +fail .* 100% .* failing$.*^b +absent .* no worker$/ms);
    t.match(await taskctl(stage, 'apps processors a'), /^slow .* 1s\/1s +ok$/m);

    const rows = stage.metrics.flatMap((metrics) => [
      ...metrics
        .families()
        .find(({ name }) => name === 'processor_runs')!
        .read(),
    ]);
    const waiting = rows.filter(({ labels }) => labels['processor'] === 'fail' && labels['state'] === 'retry_wait');
    t.strictSame(
      waiting.map(({ value }) => value),
      [6, 6, 6],
    );
    t.equal(new Set(rows.map(({ labels }) => JSON.stringify(labels))).size, rows.length);

    t.match(sent, { length: 1, 0: { kind: 'failing', count: 1 } });
    const shown = async (): Promise<string[]> => (await client.alarms.list()).alarms.map(lineOf);
    t.match(await shown(), [/^task fail in app a: at least 50% of its attempts fail, since .*: Error: no template$/]);
    await client.runs.erase(failing.at(-1)!);
    await stage.elapse(1_000);
    t.match(await shown(), [/since [^ ]+$/], 'an erased run has no error');
  }),
);

t.test('the alarm quotes the error of a step that keeps failing', (t) =>
  withAlarms(async (stage) => {
    const retry = { attemptsMax: 3, delaysMs: [3_600_000] };
    await stage.worker({ flow: (_: unknown, { step }: ProcessorContext) => step('s', fail, { retry }) });
    await stage.submit(5, { processor: 'flow' });
    await stage.elapse(480_000);
    t.match(await stage.client.alarms.list(), { alarms: [{ kind: 'failing', error: /^step "s": Error: no/ }] });
    t.match(await stage.client.apps.processors('a'), { processors: [{ failed: 0, isFailing: true }] });
  }),
);
