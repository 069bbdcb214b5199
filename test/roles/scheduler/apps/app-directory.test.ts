import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import { AppDirectory } from '../../../../src/roles/scheduler/apps/app-directory.js';
import type { LogReader, TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';

function started(): { apps: AppDirectory; reader: LogReader } {
  let reader!: LogReader;
  const read: TaskLog['read'] = (_offset, given) => {
    reader = given;
    return { hold() {}, poke() {}, close() {}, isAtEnd: () => true };
  };
  const apps = new AppDirectory(new ManualClock(), { read } as TaskLog, 2);
  apps.start();
  return { apps, reader };
}

const outOfService = { code: ErrorCode.STORAGE_FAILED, message: 'the list of apps is out of service: repair the log' };

t.test('a damaged list of apps is refused with its remedy, until it has been read', async (t) => {
  const { apps, reader } = started();
  reader.trouble!(new TaskdError(ErrorCode.NOT_READY, 'the broker is starting'));
  await t.rejects(apps.resolve('shop', false), { code: ErrorCode.NOT_READY });
  reader.trouble!(new TaskdError(ErrorCode.STORAGE_FAILED, 'repair the log'));
  await t.rejects(apps.resolve('shop', false), outOfService);
  reader.caughtUp(0, 0);
  await t.rejects(apps.resolve('shop', false), { code: ErrorCode.NOT_FOUND });
});

t.test('so is a list with lost records', async (t) => {
  const { apps, reader } = started();
  reader.lost(0, new TaskdError(ErrorCode.DATA_LOSS, 'repair the log'));
  await t.rejects(apps.resolve('shop', true), outOfService);
});
