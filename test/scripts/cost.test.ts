import { judge, type Round } from '../../scripts/cost/verdict.js';
import t from '../support/tap.js';

function sample(us: number) {
  const use = { allUs: us / 2, mainUs: us / 4, bytes: 100 };
  return { server: use, client: use };
}

const round = (speed: number, factor: number): Round => ({
  base: [sample(speed), sample(speed * 1.02)],
  own: [sample(speed * factor * 1.02), sample(speed * factor)],
});

t.test("the machine's speed cancels out, and 5 % decide the verdict", async (t) => {
  for (const [factor, wanted] of [
    [0.9, 'cheaper'],
    [0.96, 'equal'],
    [1.04, 'equal'],
    [1.06, 'dearer'],
  ] as const) {
    const { figures, verdict } = judge([round(100, factor), round(300, factor)]);
    t.same([verdict, figures[0]!.ratio.toFixed(2), figures[0]!.noise.toFixed(2)], [wanted, factor.toFixed(2), '1.02']);
  }
});
