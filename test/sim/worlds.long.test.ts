/** One seed of each world. The long tests beside this file run more, and the seeds that have found bugs. */
import t from '../support/tap.js';
import { worlds } from './worlds.js';

for (const { name, run } of worlds) {
  t.test(`the world ${name} breaks no rule`, async (t) => {
    t.equal((await run(1)).problem, undefined, `again: npm run sim -- --world ${name} --seed 1 --print`);
  });
}
