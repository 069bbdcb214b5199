/** Checks the files in examples/deploy: their syntax, and that they match each other and taskd's settings. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { manifests, withHeader } from '../../scripts/e2e/deploy/manifests.js';
import { root } from '../../scripts/support/programs.js';
import { AdminServer } from '../../src/admin/admin-server.js';
import { MetricSet } from '../../src/base/counters.js';
import { version } from '../../src/base/version.js';
import { settings } from '../../src/programs/hosting/settings.js';
import t from '../support/tap.js';

const folder = join(root, 'examples', 'deploy');
const read = (path: string): string => readFileSync(join(folder, path), 'utf8');

function parse(path: string) {
  return parseAllDocuments(read(path)).map((document) => {
    if (document.errors.length + document.warnings.length > 0) {
      throw new Error(`${path}: ${[...document.errors, ...document.warnings].join('\n')}`);
    }
    return document.toJS();
  });
}

const ofKind = (file: string, kind: string) => parse(`kubernetes/${file}`).filter((each) => each?.kind === kind);
const [service] = ofKind('server.yaml', 'Service');
const [server] = ofKind('server.yaml', 'StatefulSet');
const secrets = ofKind('server.yaml', 'Secret');
const [workers] = parse('kubernetes/workers.yaml');

t.test('every variable is a setting of taskd', async (t) => {
  const known = new Set<string>(['TASKD_SERVER', 'TASKD_HTTP', ...Object.values(settings).map(({ env }) => env)]);
  const paths = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const used = paths.flatMap(({ parentPath, name }) =>
    [...readFileSync(join(parentPath, name), 'utf8').matchAll(/\bTASKD_\w+/g)].map(([variable]) => variable),
  );
  t.ok(used.length > 10);
  t.strictSame(
    used.filter((variable) => !known.has(variable)),
    [],
  );
});

t.test('the manifests for Kubernetes fit together', async (t) => {
  for (const { spec } of [server, workers]) t.match(spec.template.metadata.labels, spec.selector.matchLabels);
  t.match(server.spec.template.metadata.labels, service.spec.selector);
  t.equal(server.spec.serviceName, service.metadata.name);

  const [container] = server.spec.template.spec.containers;
  t.equal(container.volumeMounts[0].name, server.spec.volumeClaimTemplates[0].metadata.name);
  t.match(read('Containerfile'), `TASKD_DATA=${container.volumeMounts[0].mountPath} `);

  const { secretKeyRef } = workers.spec.template.spec.containers[0].env[0].valueFrom;
  t.ok(secrets.some(({ metadata }) => metadata.name === secretKeyRef.name));
  for (const each of secrets) t.notOk(each.data ?? each.stringData, 'applying it again keeps the content');
});

t.test('the manifests are made from the present chart', async (t) => {
  t.match(parse('chart/Chart.yaml')[0], { version: version, appVersion: version });
  for (const name of Object.keys(manifests)) {
    const text = read(`kubernetes/${name}`);
    const output = text.split('\n').slice(2).join('\n');
    t.ok(text === withHeader(name, output), `${name}; renew it with "node build/scripts/e2e/deploy/manifests.js"`);
  }
});

t.test('no server prints tokens', async (t) => {
  for (const path of ['compose.yaml', 'systemd/taskd.service', 'systemd/taskd@.service', 'kubernetes/replicas.yaml']) {
    t.match(read(path), /TASKD_PRINT_TOKENS(=|: "|\s+value: ")off/, path);
  }
});

t.test("no container replaces the image's init", async (t) => {
  t.match(read('Containerfile'), 'ENTRYPOINT ["tini"');
  for (const { spec } of [server, workers]) for (const each of spec.template.spec.containers) t.notOk(each.command);
});

t.test('the probes ask for pages that exist', async (t) => {
  const admin = new AdminServer(new MetricSet(), () => ({ status: 'ready', roles: {} }));
  const port = await admin.listen({ host: '127.0.0.1', port: 0 });
  t.teardown(() => admin.close());
  const [container] = server.spec.template.spec.containers;
  const [, listened] = /TASKD_ADMIN_LISTEN=[\d.]+:(\d+)/.exec(read('Containerfile')) ?? [];
  const ports = Object.fromEntries(
    container.ports.map((each: Record<string, unknown>) => [each['name'], String(each['containerPort'])]),
  );
  for (const { httpGet } of [container.livenessProbe, container.readinessProbe]) {
    t.equal(ports[httpGet.port], listened);
    t.equal((await fetch(`http://127.0.0.1:${port}${httpGet.path}`)).status, 200, httpGet.path);
  }
});

t.test('containers run as an unprivileged user', async (t) => {
  const { services, volumes } = parse('compose.yaml')[0];
  for (const each of Object.values<object>(services)) t.match(each, { read_only: true, cap_drop: ['ALL'] });
  t.ok(services.server.volumes[0].split(':')[0] in volumes);
  const instructions = read('Containerfile').match(/^(USER|RUN|CMD) .*/gm)!;
  t.strictSame(instructions.slice(-2), ['USER 1000:1000', 'CMD ["taskd", "standalone"]']);
  for (const { spec } of [server, workers]) {
    t.match(spec.template.spec.securityContext, { runAsNonRoot: true, runAsUser: 1000 });
  }
});

t.test('the two units for servers restart and restrict taskd in the same way', async (t) => {
  const [all, one] = ['taskd', 'taskd@'].map((unit) => read(`systemd/${unit}.service`).split('\nRestart=')[1]);
  t.ok(all);
  t.equal(one, all);
});
