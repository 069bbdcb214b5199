import t from '../../../support/tap.js';
import { encode, Harness } from './harness.js';

const argumentsArtifact = `sha256:${'ab'.repeat(32)}`;

/** The ways to create a run whose arguments are an artifact. */
const sources: Record<string, (h: Harness, session: number) => void> = {
  'a submitted run': (h) => h.client(encode.submit({ argumentsArtifact })),
  'a fire of a job': (h, session) => {
    h.client(encode.put({ cron: 'every 10000', argumentsArtifact }));
    h.pass(10_000, [session]);
  },
  "a requested run with the job's arguments": (h) => {
    h.client(encode.put({ argumentsArtifact }));
    h.client(encode.run());
  },
  'a requested run with its own arguments': (h) => {
    h.client(encode.put({}));
    h.client(encode.run({ arguments: new Uint8Array(0), argumentsArtifact }));
  },
};

for (const [name, create] of Object.entries(sources)) {
  t.test(`${name} is dispatched without its arguments, which are an artifact`, (t) => {
    const h = new Harness();
    h.acquire();
    create(h, h.worker());
    const dispatch = h.dispatch();
    t.equal(dispatch.arguments, undefined, 'the digest must be read from the log');
    t.end();
  });
}
