/** A run's log hides what its error hides, whoever has written the text. */
import { taskd } from '../../src/net/wire/generated/messages.js';
import { ReportedFailure } from '../../src/worker/attempts/report.js';
import type { ProcessorContext } from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

const hidden = {
  'GET https://api.test/v1?page=2&api_key=hush failed.': 'GET https://api.test/v1?page=2&api_key=[redacted] failed.',
  'no answer from postgres://me:hush@db.test/shop': 'no answer from postgres://db.test/shop',
  '{"user":"ann","password":"hu\\"sh"}': '{"user":"ann","password":"[redacted]"}',
  "{'Authorization': 'Bearer hush', 'Accept': '*/*'}": "{'Authorization': '[redacted]', 'Accept': '*/*'}",
  "Settings(host='db', client_secret=b'hush')": "Settings(host='db', client_secret=b'[redacted]')",
  '> Authorization: Basic aHVzaA==': '> Authorization: Basic [redacted]',
  '+ PGPASSWORD=hush psql': '+ PGPASSWORD=[redacted] psql',
  'x-goog-api-key: hush': 'x-goog-api-key: [redacted]',
};
const shown = ['password: is too short', 'authorization: denied', '{"password":""}', '{"tokens":"12"}'];

t.test('in lines, in a progress, in a thrown error, and in the error of a command', (t) =>
  onStage(async ({ client, elapse, worker }) => {
    const fail = ([text, isReport]: [string, boolean], { log, progress }: ProcessorContext): never => {
      log(text);
      progress(0.5, text);
      throw isReport
        ? new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_FAILED, error: `Error: ${text}` })
        : new Error(text);
    };
    await worker({ fail });
    for (const [text, expected] of [...Object.entries(hidden), ...shown.map((each) => [each, each])]) {
      for (const isReport of [false, true]) {
        const run = { processor: 'fail', arguments: [text, isReport], retry: { attemptsMax: 1 } };
        const { id, error } = await client.runs.result((await client.runs.submit('a', run)).id);
        await elapse(1_000);
        const [first, second] = (await client.runs.logPage(id)).lines;
        t.strictSame([first!.text, second!.text, error.split('\n')[0]], [expected, expected, `Error: ${expected}`]);
      }
    }
  }),
);
