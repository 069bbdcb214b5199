import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ErrorCode } from '../../../src/base/errors.js';
import { parseStaticInstances, readStaticInstances } from '../../../src/programs/hosting/static-instances.js';
import t from '../../support/tap.js';

const whole = `
- service: db
  id: db-1
  addresses: [10.0.0.1:5432, "[::1]:5432"]
  zone: a
  weight: 7
  tags: [primary]
  metadata: { engine: postgres, version: 1.10 }
- { service: db, id: db-2, addresses: ["10.0.0.2:5432"], namespace: shop, group: blue }
- { service: db, id: db-3, addresses: ["10.0.0.3:5432"], weight: 0 }
`;

t.test('static instances are read from a YAML file', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-static-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'static.yaml');
  writeFileSync(path, whole);
  t.strictSame(readStaticInstances(path), [
    {
      namespace: 'taskd',
      group: '',
      service: 'db',
      instanceId: 'db-1',
      addresses: [
        { host: '10.0.0.1', port: 5432 },
        { host: '::1', port: 5432 },
      ],
      zone: 'a',
      weight: 7,
      tags: ['primary'],
      metadata: { engine: 'postgres', version: '1.10' },
      version: { incarnation: 0, counter: 0 },
    },
    {
      namespace: 'shop',
      group: 'blue',
      service: 'db',
      instanceId: 'db-2',
      addresses: [{ host: '10.0.0.2', port: 5432 }],
      zone: '',
      weight: 100,
      tags: [],
      metadata: {},
      version: { incarnation: 0, counter: 0 },
    },
    {
      namespace: 'taskd',
      group: '',
      service: 'db',
      instanceId: 'db-3',
      addresses: [{ host: '10.0.0.3', port: 5432 }],
      zone: '',
      weight: 0,
      tags: [],
      metadata: {},
      version: { incarnation: 0, counter: 0 },
    },
  ]);
  t.same(parseStaticInstances('', 'f'), []);
  t.end();
});

t.test('errors in the file are reported with their position', (t) => {
  const cases: [string, RegExp][] = [
    ['- {', /f:1 is not valid YAML/],
    ['a: 1', /f:1, instance 1: there is no setting "a"; valid settings: service, id, addresses/],
    ['- { service: s, id: i }', /f:1, instance s\/i: addresses is missing/],
    ['- { service: s, id: i, addresses: [here] }', /f:1, instance s\/i: addresses: "here" is not host:port/],
    ['- { service: s, id: i, addresses: [] }', /f:1, instance s\/i: an instance must have 1 to 8 addresses/],
    ['- { service: s, id: "a b", addresses: ["h:1"] }', /f:1, instance s\/a b: the instance id/],
    ['- { service: s, id: i, addresses: ["h:1"], weight: 20000 }', /f:1, instance s\/i: the weight must be 0 to/],
    ['- { service: s, id: i, addresses: ["h:1"], colour: red }', /f:1, instance s\/i: there is no setting "colour"/],
    ['- &a { service: s, id: i, addresses: ["h:1"] }\n- *a', /f: static instance i of s is listed twice/],
  ];
  for (const [text, message] of cases) {
    t.throws(() => parseStaticInstances(text, 'f'), { code: ErrorCode.INVALID, message }, text);
  }
  t.throws(() => readStaticInstances('/nowhere/f'), { code: ErrorCode.INVALID, message: /ENOENT/ });
  t.end();
});
