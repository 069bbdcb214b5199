/** The records of older libraries, which don't know working days or newer settings. */
import { replayRulesCentre, replayRulesNewest } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness } from '../../harness.js';

function withRules(rules: number): Harness {
  const h = new Harness();
  h.acquire('me', rules);
  return h;
}

function putCalendar(h: Harness, calendar: taskd.Calendar.$Properties, knowsWorkdays: boolean): unknown {
  const value = taskd.CalendarPut.encode({ appId, calendar: { name: 'cn', ...calendar }, knowsWorkdays }).finish();
  h.client({ type: taskd.RecordType.CALENDAR_PUT, value });
  return h.core.views.app(appId)!.calendars.get('cn')!.lists();
}

t.test("an older client's put keeps a calendar's working days, unless it makes them days off", async (t) => {
  const h = withRules(replayRulesCentre);
  putCalendar(h, { days: [101], workdays: [102, 103] }, true);
  t.same(putCalendar(h, { days: [103] }, false), { days: [103], workdays: [102] });
  t.same(putCalendar(h, { days: [103] }, true), { days: [103], workdays: [] });
});

t.test('older rules ignore working days', async (t) => {
  const h = withRules(replayRulesCentre - 1);
  t.same(putCalendar(h, { days: [101], workdays: [102] }, true), { days: [101], workdays: [] });
});

t.test('an update by a library before the floor is refused, because it would drop newer settings', async (t) => {
  const h = withRules(replayRulesNewest);
  const cron = { cron: 'every 1000', dialect: taskd.CronDialect.CRON_DIALECT_CRON };
  h.client(encode.put({ ...cron, jobPolicy: { onlyWorkdays: true } }));
  const { version } = h.core.views.job(appId, 'j')!;
  h.client(encode.put({ ...cron, expectedVersion: version, knowsRules: replayRulesCentre - 1 }));
  t.match(h.core.views.job(appId, 'j'), { version, refusal: /older than 0.5.0/ });
  h.client(encode.put({ ...cron, expectedVersion: version, knowsRules: replayRulesCentre }));
  t.not(h.core.views.job(appId, 'j')!.version, version);
});

t.test('an update by a library that would drop allowFailures is refused, but its put replaces the job', async (t) => {
  const h = withRules(replayRulesNewest);
  const policy = { parts: 2, summary: 'sum' };
  h.client(encode.put({ policy: { ...policy, allowFailures: true } }));
  const { version } = h.core.views.job(appId, 'j')!;
  h.client(encode.put({ policy, expectedVersion: version, knowsRules: replayRulesCentre }));
  t.match(h.core.views.job(appId, 'j'), { version, refusal: /would remove the job's allowFailures/ });
  h.client(encode.put({ policy, knowsRules: replayRulesCentre }));
  t.not(h.core.views.job(appId, 'j')!.version, version);
});
