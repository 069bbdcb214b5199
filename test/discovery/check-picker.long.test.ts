import { Balancer } from '../../src/discovery/balancer.js';
import { checkPicker, type PickerTraits } from '../../src/discovery/check-picker.js';
import type { InstanceCandidate } from '../../src/discovery/instance-candidate.js';
import { type Candidate, type Picker, usable } from '../../src/discovery/picker.js';
import { type PickerFactory, pickerNamed, pickerNames } from '../../src/discovery/pickers/picker-names.js';
import t from '../support/tap.js';

const traits: Record<string, PickerTraits> = {
  'consistent-hash': { holdsKeys: true },
  specified: { picksById: true },
  failover: { spreads: false },
  broadcast: { weighs: false },
};

/** Turns off panic and ejection. With them, a balancer may pick candidates that a picker alone must not pick. */
const withoutHealth = { panicBelow: 0, outliers: { errorsInRow: 0 } };

t.test('all built-in pickers pass, alone and behind a balancer', (t) => {
  for (const name of pickerNames()) {
    t.doesNotThrow(() => checkPicker((deps) => pickerNamed(name, deps), traits[name]), name);
    t.doesNotThrow(
      () => checkPicker((deps) => new Balancer(pickerNamed(name, deps), deps.clock, withoutHealth), traits[name]),
      `${name} behind a balancer`,
    );
  }
  t.doesNotThrow(
    () => checkPicker((deps) => pickerNamed('zone-first', { ...deps, callers: { zone: 'z1' } })),
    'zone-first with a zone',
  );
  t.end();
});

/** A correct round robin, from which the broken pickers are derived. */
class Plain implements Picker {
  next = 0;

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    const from = usable(candidates);
    return from[this.next++ % Math.max(1, from.length)];
  }
}

t.test('the picker in the documentation passes', (t) => {
  class Cheapest implements Picker {
    pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
      const price = (each: C): number =>
        Number((each as unknown as InstanceCandidate).instance.metadata['price'] ?? Number.POSITIVE_INFINITY);
      return usable(candidates).reduce<C | undefined>(
        (best, each) => (best !== undefined && price(best) <= price(each) ? best : each),
        undefined,
      );
    }
  }
  t.doesNotThrow(() => checkPicker(() => new Cheapest(), { spreads: false }));
  t.end();
});

const unweighted: PickerTraits = { weighs: false };

t.test('each broken rule is reported', (t) => {
  const broken = (what: string, message: RegExp, make: PickerFactory, with_: PickerTraits = unweighted): void => {
    t.throws(() => checkPicker(make, with_), { message, codeName: 'INVALID' }, what);
  };
  t.doesNotThrow(() => checkPicker(() => new Plain(), unweighted));
  broken('ignores weights', /candidates of weight 9 got only/, () => new Plain(), {});
  broken('always picks the first candidate', /c0 got 2000 of 2000 picks/, () => ({
    pick: (_, list) => usable(list)[0],
  }));
  broken('picks disabled candidates', /is disabled/, () => ({ pick: (_, list) => list[0] }));
  broken('picks suspects although there are healthy candidates', /which is suspect, although others/, () => ({
    pick: (_, list) => list.find(({ isDisabled, weight }) => isDisabled !== true && weight > 0),
  }));
  broken('sometimes picks nothing', /picked nothing, although/, () => {
    const plain = new Plain();
    let picks = 0;
    return { pick: (key, list) => (picks++ % 50 === 49 ? undefined : plain.pick(key, list)) };
  });
  broken('returns null instead of undefined', /it picked null, which isn't an object/, () => ({
    pick: () => null as unknown as undefined,
  }));
  broken('returns copies of candidates', /isn't an object from the list/, () => {
    const plain = new Plain();
    return {
      pick<C extends Candidate>(key: string | undefined, list: readonly C[]): C | undefined {
        const picked = plain.pick(key, list);
        return picked && { ...picked };
      },
    };
  });
  broken('picks from an earlier list', /isn't an object from the list|is disabled|is suspect/, () => {
    let kept: readonly Candidate[] = [];
    const plain = new Plain();
    return {
      pick<C extends Candidate>(key: string | undefined, list: readonly C[]): C | undefined {
        if (kept.length !== list.length) kept = list;
        return plain.pick(key, kept as readonly C[]);
      },
    };
  });
  broken('uses its own random numbers', /although random numbers and times were the same/, () => ({
    pick: (_, list) => usable(list)[Math.floor(Math.random() * usable(list).length)],
  }));
  broken('writes to the list', /must not write/, () => {
    const plain = new Plain();
    return {
      pick<C extends Candidate>(key: string | undefined, list: readonly C[]): C | undefined {
        (list as C[]).sort((a, b) => (a.id < b.id ? -1 : 1));
        return plain.pick(key, list);
      },
    };
  });
  broken('throws for unknown ids', /done\("nobody"\) threw/, () => {
    const plain = new Plain();
    return {
      pick: (key, list) => plain.pick(key, list),
      done(id) {
        if (id === 'nobody') throw new Error('who?');
      },
    };
  });
  broken('loses keys', /although nothing had changed/, () => new Plain(), { weighs: false, holdsKeys: true });
  broken('ignores the id in the key', /with the key .* it picked/, () => ({ pick: (_, list) => usable(list)[0] }), {
    picksById: true,
  });
  broken('pickAll returns disabled candidates', /pickAll returned .* disabled/, () => {
    const plain = new Plain();
    return { pick: (key, list) => plain.pick(key, list), pickAll: (_, list) => list };
  });
  t.end();
});
