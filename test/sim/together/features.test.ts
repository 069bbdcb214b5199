import { catalogue } from '../../../src/model/setting-catalogue.js';
import t from '../../support/tap.js';
import { allFeatures, Dice, featuresOf, smallestSet } from './features.js';
import { recipesOf } from './recipes.js';

t.test('the world `together` draws each setting of the catalogue, and each choice of one', async (t) => {
  const drawn = new Set<string>();
  for (let seed = 1; seed <= 100; seed++) {
    for (const { settings, features } of recipesOf(new Dice(seed), featuresOf(seed))) {
      for (const [name, value] of Object.entries({ ...settings, ...settings.retry }))
        drawn.add(name).add(`${name} ${value}`);
      // Each submission has its own.
      if (features.has('idempotencyKey')) drawn.add('idempotencyKey');
    }
  }
  // The first choice is the default.
  const wanted = Object.entries(catalogue).flatMap(([name, { choices = [] }]) => [
    name,
    ...choices.slice(1).map((choice) => `${name} ${choice}`),
  ]);
  t.same(
    wanted.filter((each) => !drawn.has(each)),
    [],
    'give these a row with values in features.ts',
  );
});

t.test('the smallest set has the features that cause a failure, and those that they need', async (t) => {
  const smallest = await smallestSet(
    allFeatures,
    async (some) => some.includes('ordered') && some.includes('children'),
  );
  t.same(smallest, ['key', 'ordered', 'steps', 'children']);
});
