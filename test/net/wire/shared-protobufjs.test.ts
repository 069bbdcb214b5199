/** An application may use the same protobufjs module as taskd. Each case needs a process in which neither is loaded. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { root } from '../../../scripts/support/programs.js';
import t from '../../support/tap.js';

const messages = new URL('../../../src/net/wire/generated/messages.js', import.meta.url).href;

/** Runs `steps` as an application, and returns what they have added to `seen`. */
async function application(steps: string): Promise<unknown[]> {
  const script = `
    import protobufjs from 'protobufjs';
    const seen = [];
    const attempt = (action) => {
      try {
        return action();
      } catch (error) {
        return error.name;
      }
    };
    const loadTaskd = async () => (await import(${JSON.stringify(messages)})).taskd;
    const withoutLong = () => {
      protobufjs.util.Long = null;
      protobufjs.configure();
    };
    const beyondSafe = Uint8Array.of(0x10, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f);
    function useTaskd({ HelloOk, RunSubmit }) {
      const nested = RunSubmit.encode({ retry: { attemptsMax: 2 } }).finish();
      seen.push({
        large: HelloOk.decode(HelloOk.encode({ incarnation: 2 ** 40 }).finish()).incarnation,
        absent: HelloOk.decode(new Uint8Array(0)).incarnation,
        readsBeyondSafe: attempt(() => HelloOk.decode(beyondSafe)),
        writesNegative: attempt(() => HelloOk.encode({ incarnation: -1 })),
        keepsUnknown: '$unknowns' in HelloOk.decode(Uint8Array.of(0xf8, 0x07, 1)),
        nested: RunSubmit.decode(nested).retry.attemptsMax,
      });
    }
    function useOwn() {
      const own = protobufjs.parse('syntax = "proto3"; message Own { uint64 id = 2; }').root.lookupType('Own');
      const { id } = own.decode(beyondSafe);
      const bytes = own.encode({ id }).finish().length;
      seen.push({ type: typeof id, id: String(id), bytes, roots: Object.keys(protobufjs.roots) });
    }
    ${steps}
    console.log(JSON.stringify(seen));
  `;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], { cwd: root });
  return JSON.parse(stdout);
}

const taskd = {
  large: 2 ** 40,
  absent: 0,
  readsBeyondSafe: 'RangeError',
  writesNegative: 'RangeError',
  keepsUnknown: false,
  nested: 2,
};
const ownWithLong = { type: 'object', id: '9223372036854775807', bytes: 10, roots: [] };
const ownWithoutLong = { type: 'number', id: '9223372036854776000', bytes: 11, roots: [] };

t.test('an application with `long` and taskd both keep their integers', async (t) => {
  const seen = await application('useOwn(); useTaskd(await loadTaskd()); useOwn();');
  t.strictSame(seen, [ownWithLong, taskd, ownWithLong]);
});

t.test('so does an application without `long`', async (t) => {
  const seen = await application('withoutLong(); useOwn(); useTaskd(await loadTaskd()); useOwn();');
  t.strictSame(seen, [ownWithoutLong, taskd, ownWithoutLong]);
});

t.test("an application's settings don't reach taskd, whether it is loaded before or after them", async (t) => {
  const settings = `
    withoutLong();
    protobufjs.Reader.discardUnknown = false;
    protobufjs.Reader.recursionLimit = protobufjs.util.recursionLimit = 0;
  `;
  t.strictSame(await application(`const taskd = await loadTaskd(); ${settings} useTaskd(taskd);`), [taskd]);
  t.strictSame(await application(`${settings} useTaskd(await loadTaskd());`), [taskd]);
});
