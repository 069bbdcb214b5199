import { ErrorCode } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { ScriptedClient } from './scripted-client.js';

t.test('the days of a calendar must exist, and come back sorted and without repeats', async (t) => {
  const client = new ScriptedClient();
  client.answer({ appSettings: () => ({ calendar: client.records(taskd.CalendarPut).at(-1)?.calendar }) });
  await t.rejects(client.calendars.get('shop', 'off'), { code: ErrorCode.NOT_FOUND });
  await client.calendars.put('shop', 'off', ['2032-02-29', '12-31', '02-29', '01-01', '12-31', '2030-10-05']);
  t.same(await client.calendars.get('shop', 'off'), ['01-01', '02-29', '12-31', '2030-10-05', '2032-02-29']);
  await client.calendars.put('shop', 'off', []);
  t.same(await client.calendars.get('shop', 'off'), []);
  for (const day of ['2030-02-29', '02-30', '04-31', '13-01', '00-10', '01-00', '1-1', '0000-01-01', '2030-01-01T00']) {
    await t.rejects(client.calendars.put('shop', 'off', [day]), { message: 'is not a date' }, day);
  }
});
