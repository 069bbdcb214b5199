import { TokenMap } from '../../../../../src/roles/scheduler/core/containers/token-map.js';
import { SeededRandom } from '../../../../../src/runtime/seeded-random.js';
import t from '../../../../support/tap.js';

t.test('a TokenMap agrees with a Map, also if tokens collide or exceed 32 bits', async (t) => {
  const random = new SeededRandom(1);
  const tokens = [0, 4096, 8192, 2 ** 31, 2 ** 32, 2 ** 52].flatMap((base) => [base, base + 1, base + 4095]);
  const map = new TokenMap();
  const model = new Map();
  const wrongSteps = [];
  for (let step = 0; step < 20_000; step++) {
    const token = tokens[random.below(tokens.length)]!;
    const choice = random.below(100);
    if (choice < 50) {
      model.set(token, { token });
      map.set(model.get(token));
    } else for (const each of [map, model]) each.delete(token);
    if (tokens.some((each) => map.get(each) !== model.get(each))) wrongSteps.push(step);
  }
  t.same(wrongSteps.slice(0, 5), []);
});
