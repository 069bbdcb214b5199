/** Renders the chart with a real Helm. `npm run e2e -- deploy` checks what needs a cluster. */
import { execFile } from 'node:child_process';
import { chmodSync, cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parseAllDocuments } from 'yaml';
import { condaProgram } from '../../scripts/cache/conda.js';
import { root } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const run = promisify(execFile);
const helm = await condaProgram('helm', 'kubernetes-helm');
const chart = join(root, 'examples', 'deploy', 'chart');

/** Rejects if Helm fails or warns. */
async function render(values: object, flags: string[] = [], folder = chart) {
  const running = run(helm, ['template', 'shop', folder, '--namespace', 'team', '--values', '-', ...flags]);
  running.child.stdin!.end(JSON.stringify(values));
  const { stdout, stderr } = await running;
  if (stderr !== '') throw new Error(stderr);
  const all = parseAllDocuments(stdout).flatMap((document) => {
    if (document.errors.length > 0) throw document.errors[0];
    return document.toJS() ?? [];
  });
  const find = (kind: string, name?: string) =>
    all.find((each) => each.kind === kind && (name === undefined || each.metadata.name === name));
  const servers = find('StatefulSet').spec;
  const pod = servers.template.spec;
  const variable = (name: string) => pod.containers[0].env.find((each: { name: string }) => each.name === name);
  return { names: all.map(({ kind, metadata }) => `${kind}/${metadata.name}`), find, servers, pod, variable };
}

const route = { enabled: true, parentRefs: [{ name: 'public' }], hostnames: ['jobs.example.org'] };
const everything = {
  replicas: 3,
  workers: { replicas: 1 },
  ingress: { host: 'jobs.example.org', className: 'traefik' },
  httpRoute: route,
  serviceMonitor: { enabled: true },
  backup: { schedule: '0 3 * * *', claim: 'backups', passphraseSecret: 'passphrase', restore: 'old' },
};

t.test("by default, the fields that Kubernetes can't change are those of 0.3.0", async (t) => {
  for (const [values, policy] of [
    [{}, undefined],
    [{ replicas: 3 }, 'Parallel'],
    [{ kafka: { url: 'kafka://kafka:9092' } }, 'Parallel'],
  ] as const) {
    const { selector, serviceName, podManagementPolicy, volumeClaimTemplates } = (await render(values)).servers;
    t.strictSame([selector, serviceName, podManagementPolicy], [{ matchLabels: { app: 'shop' } }, 'shop', policy]);
    const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '20Gi' } } };
    t.strictSame(volumeClaimTemplates, [{ metadata: { name: 'data' }, spec }]);
  }
  t.equal((await render({ podManagementPolicy: 'Parallel' })).servers.podManagementPolicy, 'Parallel');
});

t.test('it renders without the defaults that 0.3.0 lacked, as under --reuse-values', async (t) => {
  const added = ['nameOverride', 'fullnameOverride', 'podManagementPolicy', 'affinity', 'livenessProbe', 'service'];
  added.push('readinessProbe', 'serviceAccount', 'podSecurityContext', 'securityContext', 'httpRoute');
  const { names, pod } = await render({
    ...Object.fromEntries(added.map((name) => [name, null])),
    image: 'example.org/taskd:1',
    ingress: { host: 'jobs.example.org', hosts: null, tls: null },
  });
  t.ok(names.includes('ServiceAccount/shop') && names.includes('Ingress/shop'));
  t.strictSame([pod.automountServiceAccountToken, pod.containers[0].image], [false, 'example.org/taskd:1']);
});

t.test(
  "as a subchart with another name, it shares no object with its parent, and uses none of the parent's",
  async (t) => {
    const parent = join(temporaryFolder(t), 'shop');
    await run(helm, ['create', parent]);
    cpSync(chart, join(parent, 'charts', 'taskd'), { recursive: true });
    for (const [values, name] of [
      [{ fullnameOverride: 'jobs' }, 'jobs'],
      [{ nameOverride: 'taskd' }, 'shop-taskd'],
    ] as const) {
      const { names, find } = await render({ taskd: { ...everything, ...values } }, [], parent);
      t.equal(new Set(names).size, names.length);
      const own = names
        .filter((each) => each.includes(`/${name}`))
        .map((each) => find(...(each.split('/') as [string])));
      t.equal(names.length - own.length, 4, "the parent's objects");
      const text = JSON.stringify(own, (key, value) => (key === 'app.kubernetes.io/instance' ? undefined : value));
      t.notMatch(text.replaceAll(name, ''), 'shop');
      const { selector, jobLabel } = find('ServiceMonitor').spec;
      t.match(find('Service', name).metadata.labels, { ...selector.matchLabels, [jobLabel]: 'taskd' });
    }
  },
);

t.test('the values of "helm create" work', async (t) => {
  const nodeAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [] };
  const tls = [{ hosts: ['ops.example.org'], secretName: 'ops' }];
  const { find, servers, pod, variable } = await render({
    replicaCount: 3,
    image: { repository: 'example.org/taskd', tag: 20270131, pullPolicy: 'Always' },
    serviceAccount: { create: false, name: 'own' },
    podSecurityContext: { fsGroup: 2000 },
    securityContext: { readOnlyRootFilesystem: false },
    livenessProbe: { initialDelaySeconds: 0 },
    affinity: { nodeAffinity },
    service: { type: 'LoadBalancer', port: 443 },
    ingress: { enabled: true, hosts: [{ host: 'ops.example.org', paths: [{ path: '/taskd' }] }], tls },
    autoscaling: { enabled: false },
  });
  t.equal(servers.replicas, 3);
  t.match(pod, { serviceAccountName: 'own', securityContext: { fsGroup: 2000, runAsUser: 1000 } });
  t.strictSame(Object.keys(pod.affinity), ['nodeAffinity', 'podAntiAffinity']);
  t.match(pod.containers[0], {
    image: 'example.org/taskd:20270131',
    imagePullPolicy: 'Always',
    securityContext: { readOnlyRootFilesystem: false, allowPrivilegeEscalation: false },
    livenessProbe: { initialDelaySeconds: 0, httpGet: { path: '/livez' } },
  });
  t.strictSame([find('ServiceAccount'), find('RoleBinding').subjects[0].name], [undefined, 'own']);
  t.match(find('Service', 'shop-console').spec, { type: 'LoadBalancer', ports: [{ port: 443, targetPort: 7401 }] });
  t.match(find('Ingress').spec, { tls, rules: [{ http: { paths: [{ path: '/taskd', pathType: 'Prefix' }] } }] });
  t.equal(variable('TASKD_PUBLIC_URL').value, 'https://ops.example.org/taskd/');
  t.notOk((await render({ ingress: { enabled: false, host: 'a.example.org' } })).find('Ingress'));
});

t.test('autoscaled workers have no number of replicas', async (t) => {
  const { spec } = (await render({ workers: { autoscaled: true, replicas: 2 } })).find('Deployment');
  t.equal(spec.replicas, undefined);
});

t.test('the number of replicas is in an object that Kubernetes keeps from changing, except on Kafka', async (t) => {
  const { find, variable } = await render({ replicas: 5 });
  const { name, key } = variable('TASKD_BROKERS').valueFrom.configMapKeyRef;
  t.match(find('ConfigMap', name), { immutable: true, data: { replicas: '5', [key]: /shop-4\./ } });
  t.notOk((await render({ replicas: 5, kafka: { url: 'kafka://kafka:9092' } })).find('ConfigMap', name));
});

t.test(
  'Traefik gets the authority and a name to verify, and other controllers need none of its resources',
  async (t) => {
    const installed = ['--api-versions', 'traefik.io/v1alpha1'];
    for (const [ingress, flags, isTraefik] of [
      [{ className: 'traefik' }, [], true],
      [{}, installed, true],
      [{ className: 'public', traefik: true }, [], true],
      [{}, [], false],
      [{ className: 'nginx' }, installed, false],
      [{ traefik: false }, installed, false],
    ] as const) {
      const { find } = await render({ ingress: { host: 'jobs.example.org', ...ingress } }, [...flags]);
      const { annotations } = find('Service', 'shop-console').metadata;
      const transport = annotations['traefik.ingress.kubernetes.io/service.serverstransport'];
      t.strictSame(
        [transport, find('ServersTransport')?.spec.rootCAs],
        isTraefik ? ['team-shop-console@kubernetescrd', [{ configMap: 'shop-authority' }]] : [undefined, undefined],
      );
    }
  },
);

t.test("an HTTPRoute leads to the console's Service, under a name that the certificate has", async (t) => {
  const rules = [{ matches: [{ path: { type: 'PathPrefix', value: '/taskd' } }] }];
  const { find, variable } = await render({ httpRoute: { ...route, rules }, service: { port: 443 } });
  t.match(find('HTTPRoute').spec.rules, [{ ...rules[0], backendRefs: [{ name: 'shop-console', port: 443 }] }]);
  t.ok(variable('CONSOLE_NAMES').value.split(',').includes(find('BackendTLSPolicy').spec.validation.hostname));
  t.equal(variable('TASKD_PUBLIC_URL').value, 'https://jobs.example.org/taskd/');
});

t.test("values that repeat or harmlessly change the chart's own appear once", async (t) => {
  const name = { 'app.kubernetes.io/name': 'jobs' };
  const container = { 'kubectl.kubernetes.io/default-container': 'secrets' };
  const { find, servers, pod } = await render({
    ...everything,
    podLabels: { app: 'shop', ...name },
    podAnnotations: container,
    env: { POD_NAME: { valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } }, TASKD_LISTEN: '[::]:7400' },
    livenessProbe: { tcpSocket: { port: 'taskd' } },
    workers: { replicas: 1, env: { TASKD_SERVER: 'own:7400', READINESS_PORT: 8080 } },
    serviceMonitor: { enabled: true, labels: name },
    tokens: { metrics: { rights: ['view'], namespaces: ['monitoring'] } },
  });
  t.match(servers.template.metadata, { labels: { ...servers.selector.matchLabels, ...name }, annotations: container });
  t.match(find('ServiceMonitor').metadata, { name: 'shop', labels: { ...name, 'app.kubernetes.io/instance': 'shop' } });
  const workers = find('Deployment').spec.template;
  const others = [workers, find('Job').spec.template, find('CronJob').spec.jobTemplate.spec.template];
  t.strictSame(
    others.map(({ metadata }) => metadata.labels),
    [{ app: 'shop-workers', ...name }, name, name],
  );
  const namesOf = ({ env }: { env: { name: string }[] }) => env.map((each) => each.name);
  t.strictSame(namesOf(workers.spec.containers[0]), ['TASKD_HTTP', 'TASKD_SERVER', 'READINESS_PORT']);
  t.equal(namesOf(pod.containers[0]).lastIndexOf('POD_NAME'), 0);
  const { tcpSocket, httpGet } = pod.containers[0].livenessProbe;
  t.strictSame([tcpSocket, httpGet], [{ port: 'taskd' }, undefined]);
  t.match(JSON.stringify(find('ConfigMap', 'shop').data), 'monitoring');
});

t.test("values that can't work are refused, with the remedy", async (t) => {
  for (const [values, remedy] of [
    [{ replicas: 3, podManagementPolicy: 'OrderedReady' }, /set podManagementPolicy=Parallel/],
    [{ replicas: 3, replicaCount: 5 }, /remove one/],
    [{ image: { tag: '1' } }, /image.repository is missing/],
    [{ fullnameOverride: 'a.b' }, /letters, digits and dashes/],
    [{ readinessProbe: { httpGet: { path: '/', port: 'http' } } }, /remove its httpGet/],
    [{ autoscaling: { enabled: true } }, /set workers.autoscaled/],
    [{ serviceAccount: { create: false } }, /set serviceAccount.name/],
    [{ ingress: { enabled: true } }, /set ingress.host/],
    [{ httpRoute: { enabled: true } }, /set httpRoute.parentRefs/],
    [{ workers: { autoscaled: true }, tokens: { workers: null } }, /keep that entry/],
    [{ podLabels: { app: 'other' } }, /podLabels.app is other, .* app=shop: use another label/],
    [{ podLabels: { 'statefulset.kubernetes.io/pod-name': 'shop-0' } }, /podLabels has .* remove it/],
    [{ volumes: [{ name: 'data', emptyDir: {} }] }, /volumes has the name data/],
    [{ volumeMounts: [{ name: 'own', mountPath: '/data/' }] }, /choose another path/],
    [{ env: { POD_NAME: 'a' } }, /env.POD_NAME would replace/],
    [{ env: { TASKD_ADMIN_LISTEN: '0.0.0.0:8080' } }, /lead to the port 7401/],
    [{ env: { TASKD_DATA: '/var/lib/taskd' } }, /env.TASKD_DATA/],
    [{ workers: { replicas: 1, env: { READINESS_PORT: 9000 } } }, /set workers.readinessPort/],
    [{ serviceMonitor: { enabled: true }, tokens: { metrics: { rights: ['admin'] } } }, /choose another name/],
    [{ httpRoute: { ...route, rules: [{ backendRefs: [{ name: 'web' }] }] } }, /remove backendRefs/],
  ] as const) {
    await t.rejects(render(values), remedy);
  }
  const cluster = ['--api-versions', 'apps/v1/StatefulSet'];
  await t.rejects(render({}, cluster), /image is missing/);
  t.equal((await render({}, [...cluster, '--is-upgrade'])).pod.containers[0].image, 'taskd');
});

t.test("the start script listens on IPv6 if the pod has it, and adds the console's names", async (t) => {
  const folder = temporaryFolder(t);
  const program = '#!/bin/sh\necho $TASKD_LISTEN $TASKD_ADMIN_LISTEN $TASKD_ADMIN_NAMES';
  writeFileSync(join(folder, 'taskd'), program);
  chmodSync(join(folder, 'taskd'), 0o755);
  const image = { PATH: `${folder}:/usr/bin:/bin`, TASKD_LISTEN: '0.0.0.0:7400', TASKD_ADMIN_LISTEN: '0.0.0.0:7401' };
  for (const [env, expected] of [
    [{ POD_IPS: '10.0.0.1' }, '0.0.0.0:7400 0.0.0.0:7401'],
    [{ POD_IPS: '10.0.0.1,fd00::1' }, '[::]:7400 [::]:7401'],
    [{ POD_IPS: 'fd00::1', TASKD_LISTEN: '[fd00::1]:7400' }, '[fd00::1]:7400 [::]:7401'],
    [{ CONSOLE_NAMES: 'console', TASKD_ADMIN_NAMES: 'own' }, '0.0.0.0:7400 0.0.0.0:7401 console,own'],
  ] as const) {
    const { stdout } = await run('sh', [join(chart, 'files', 'start.sh')], {
      env: { ...image, ...env },
    });
    t.equal(stdout.trim(), expected);
  }
});
