import t from '../../../support/tap.js';
import { convert } from './samples.js';

// Both maps were written by Java's ObjectOutputStream.
const scalars = Buffer.from(
  'rO0ABXNyABFqYXZhLnV0aWwuSGFzaE1hcAUH2sHDFmDRAwACRgAKbG9hZEZhY3RvckkACXRocmVzaG9sZHhwP0AAAAAAABh3CAAA' +
    'ACAAAAAOdAABYnNyAA5qYXZhLmxhbmcuQnl0ZZxOYITuUPUcAgABQgAFdmFsdWV4cgAQamF2YS5sYW5nLk51bWJlcoaslR0LlOCL' +
    'AgAAeHD/dAABY3NyABNqYXZhLmxhbmcuQ2hhcmFjdGVyNItH2WsaJngCAAFDAAV2YWx1ZXhwAHh0AAFkc3IAEGphdmEubGFuZy5E' +
    'b3VibGWAs8JKKWv7BAIAAUQABXZhbHVleHEAfgAEQAQAAAAAAAB0AAFmc3IAD2phdmEubGFuZy5GbG9hdNrtyaLbPPDsAgABRgAF' +
    'dmFsdWV4cQB+AAQ9zMzNdAAFYWdhaW5zcgARamF2YS5sYW5nLkludGVnZXIS4qCk94GHOAIAAUkABXZhbHVleHEAfgAE/////XQA' +
    'BG5vbmVwdAABbnEAfgARdAADb2Zmc3IAEWphdmEubGFuZy5Cb29sZWFuzSBygNWc+u4CAAFaAAV2YWx1ZXhwAHQAAXNzcgAPamF2' +
    'YS5sYW5nLlNob3J0aE03EzRg2lICAAFTAAV2YWx1ZXhxAH4ABAAHdAAFcHJpY2VzcgAUamF2YS5tYXRoLkJpZ0RlY2ltYWxUxxVX' +
    '+YEoTwMAAkkABXNjYWxlTAAGaW50VmFsdAAWTGphdmEvbWF0aC9CaWdJbnRlZ2VyO3hxAH4ABAAAAAJzcgAUamF2YS5tYXRoLkJp' +
    'Z0ludGVnZXKM/J8fqTv7HQMABkkACGJpdENvdW50SQAJYml0TGVuZ3RoSQATZmlyc3ROb256ZXJvQnl0ZU51bUkADGxvd2VzdFNl' +
    'dEJpdEkABnNpZ251bVsACW1hZ25pdHVkZXQAAltCeHEAfgAE///////////////+/////v////91cgACW0Ks8xf4BghU4AIAAHhw' +
    'AAAAAgfGeHh0AARmcm9tdAACZXV0AAJpZHNyAA5qYXZhLmxhbmcuTG9uZzuL5JDMjyPfAgABSgAFdmFsdWV4cQB+AAQAAAAAAAAA' +
    'GXQAAnRvcQB+ACR0AAJvbnNxAH4AFQF4',
  'base64',
);
const objects = Buffer.from(
  'rO0ABXNyABFqYXZhLnV0aWwuSGFzaE1hcAUH2sHDFmDRAwACRgAKbG9hZEZhY3RvckkACXRocmVzaG9sZHhwP0AAAAAAAAx3CAAA' +
    'ABAAAAAIdAAEbW9kZX5yAAZHJE1vZGUAAAAAAAAAABIAAHhyAA5qYXZhLmxhbmcuRW51bQAAAAAAAAAAEgAAeHB0AARGQVNUdAAD' +
    'Ymlnc3IADmphdmEubGFuZy5Mb25nO4vkkMyPI98CAAFKAAV2YWx1ZXhyABBqYXZhLmxhbmcuTnVtYmVyhqyVHQuU4IsCAAB4cBEi' +
    'EPR96YEVdAAEdGFza3NyAAZHJFRhc2vcPTFwKqC2FgIAA0kAAmlkWwABYXQAAltKTAABc3QAEkxqYXZhL2xhbmcvU3RyaW5nO3hw' +
    'AAAAAXVyAAJbSnggBLUSsXWTAgAAeHAAAAABAAAAAAAAAAF0AAJldXQAAmF0c3IADmphdmEudXRpbC5EYXRlaGqBAUtZdBkDAAB4' +
    'cHcIAAAAAAAAAAB4dAADbmFuc3IAEGphdmEubGFuZy5Eb3VibGWAs8JKKWv7BAIAAUQABXZhbHVleHEAfgAJf/gAAAAAAAB0AAJ0' +
    'b3EAfgASdAAEbGlzdHNyABNqYXZhLnV0aWwuQXJyYXlMaXN0eIHSHZnHYZ0DAAFJAARzaXpleHAAAAABdwQAAAABdAABYXh0AAFu' +
    'c3IAEWphdmEubGFuZy5JbnRlZ2VyEuKgpPeBhzgCAAFJAAV2YWx1ZXhxAH4ACQAAAAF4',
  'base64',
);

function imported(data: Buffer): { job: Record<string, unknown>; report: string } {
  const { jobs, report } = convert(
    'quartz',
    `INSERT INTO QRTZ_JOB_DETAILS (SCHED_NAME, JOB_NAME, JOB_CLASS_NAME, IS_NONCONCURRENT, JOB_DATA)
       VALUES ('a', 'j', 'p', '1', 0x${data.toString('hex')});
     INSERT INTO QRTZ_TRIGGERS (SCHED_NAME, TRIGGER_NAME, JOB_NAME, TRIGGER_TYPE) VALUES ('a', 't', 'j', 'CRON');
     INSERT INTO QRTZ_CRON_TRIGGERS (SCHED_NAME, TRIGGER_NAME, CRON_EXPRESSION) VALUES ('a', 't', '0 0 0 * * ?');`,
  );
  return { job: jobs['a/j']!, report };
}

t.test('job data keeps its numbers and flags', async (t) => {
  const { job, report } = imported(scalars);
  const numbers = { id: 25, n: -3, again: -3, s: 7, b: -1, f: 0.1, d: 2.5, price: -19.9 };
  t.strictSame(job['arguments'], { ...numbers, on: true, off: false, c: 'x', none: null, to: 'eu', from: 'eu' });
  t.notOk(job['paused']);
  t.notMatch(report, /job data/);
});

t.test('other objects are named and pause the job, and the rest is kept', async (t) => {
  const { job, report } = imported(objects);
  t.strictSame(job['arguments'], { big: '1234567890123456789', to: 'eu', n: 1 });
  t.ok(job['paused']);
  t.match(report, /can't be read: "at", "list", "mode", "nan", "task"/);
  t.match(report, /"big" in its job data became a string/);
});

t.test("Quartz.NET's job data in JSON keeps its numbers and flags", async (t) => {
  const { job } = imported(Buffer.from('{"$type":"Quartz.JobDataMap","n":2.0,"on":true,"big":1234567890123456789}'));
  t.strictSame(job['arguments'], { n: 2, on: true, big: '1234567890123456789' });
});

t.test('job data that is cut off pauses the job', async (t) => {
  for (const data of [scalars.subarray(0, 200), objects.subarray(0, -1), Buffer.from('{"n":')]) {
    t.match(imported(data), { job: { paused: true }, report: /its job data can't be read/ });
  }
});
