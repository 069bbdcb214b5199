import { AlarmRules } from '../../../src/scheduler/alarms/alarm-rules.js';
import { AlarmTable } from '../../../src/scheduler/alarms/alarm-table.js';
import { AlarmWatch } from '../../../src/scheduler/alarms/alarm-watch.js';
import type { ShardCore } from '../../../src/scheduler/core/shard-core.js';
import { taskd } from '../../../src/wire/generated/messages.js';
import { appId } from '../../scheduler/core/harness.js';
import { epochMs, SimFailure } from '../../scheduler/core/simulated-scheduler.js';

const rules = new AlarmRules([{ apps: ['*'], jobs: ['*'], limits: { dead: 0, skipped: 0 }, receivers: ['chat'] }]);
const ignore = (): void => {};

/** Checks that every dead letter causes an alarm that can be stored, however the run has died. */
export function checkDeadAlarms(core: ShardCore): void {
  const table = new AlarmTable(ignore, ignore);
  table.readIn = () => ({ offset: 0, writtenMs: epochMs });
  const view = { facts: core.facts, nextOffset: core.nextOffset, nameOf: () => 'app' };
  let alarms = 0;
  for (const change of new AlarmWatch(0, epochMs).check(view, table, rules, epochMs, 0)) {
    const { began } = taskd.AlarmRecord.decode(taskd.AlarmRecord.encode(change).finish());
    if (began?.kind === 'dead') alarms += began.count || 1;
  }
  const { dead } = core.stats(appId);
  if (alarms !== dead) throw new SimFailure(`${dead} dead letters caused ${alarms} alarms`);
}
