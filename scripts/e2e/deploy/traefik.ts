/** Checks the chart as a dependency of an application's chart, with its console behind a real Traefik. */
import { writeFileSync } from 'node:fs';
import { chart, greets, healthy, oneNode, secret, startCluster } from './cluster.js';
import { background, check, eventually, sh } from './shell.js';

const port = 8_443;
const urls = { Ingress: `https://ingress.example.org`, HTTPRoute: `https://route.example.org` };
const gateway = `
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: public }
spec: { controller: traefik.io/ingress-controller }
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: { name: traefik }
spec: { controllerName: traefik.io/gateway-controller }
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: public }
spec:
  gatewayClassName: traefik
  listeners:
    - name: https
      port: ${port}
      protocol: HTTPS
      tls: { mode: Terminate, certificateRefs: [{ group: "", kind: Secret, name: public }] }`;
const taskd = {
  ...oneNode,
  image: { repository: 'taskd', tag: 'latest' },
  fullnameOverride: 'jobs',
  replicaCount: 3,
  tokens: { outside: { rights: ['view', 'work:outside'] } },
  workers: { autoscaled: true },
  ingress: { host: new URL(urls.Ingress).host, className: 'public', tlsSecret: 'public' },
  httpRoute: { enabled: true, parentRefs: [{ name: 'public' }], hostnames: [new URL(urls.HTTPRoute).host] },
};
const curl = `curl -fsS --max-time 20 --cacert public.crt --connect-to ::127.0.0.1:${port}`;

export async function checkTraefik(): Promise<void> {
  await startCluster();
  await sh(`openssl req -x509 -newkey rsa:2048 -nodes -keyout public.key -out public.crt -subj /CN=public \\
      -addext 'subjectAltName=DNS:*.example.org'
    kubectl create secret tls public --cert public.crt --key public.key
    echo '${gateway}' | kubectl create -f -`);
  const pid = background(
    'traefik',
    `exec traefik --global.checkNewVersion=false --entryPoints.https.address=127.0.0.1:${port} \\
      --entryPoints.https.http.tls --providers.kubernetesIngress --providers.kubernetesCRD --providers.kubernetesGateway`,
  );
  writeFileSync('shop.yaml', JSON.stringify({ replicaCount: 0, taskd }));
  await sh(`helm create shop; cp -r ${chart} shop/charts/taskd; helm install shop shop -f shop.yaml --wait`);
  await healthy('jobs');
  const address = await sh('kubectl get pod jobs-0 -o jsonpath={.status.podIPs[*].ip}');
  check(await greets('jobs'), `as a subchart, three replicas run a job; the first has the address ${address}`);

  await checkConsole();
  await sh(`kubectl scale deployment jobs-workers --replicas 2; helm upgrade shop shop -f shop.yaml`);
  const workers = await sh('kubectl get deployment jobs-workers -o jsonpath={.spec.replicas}');
  check(workers === '2', 'an upgrade keeps the number of workers that an autoscaler has set');
  process.kill(pid);
  await sh('helm uninstall shop; kubectl delete pvc --selector app=jobs');
}

async function checkConsole(): Promise<void> {
  const token = await secret('jobs-outside', 'token');
  const post = `${curl} -H 'Content-Type: application/json'`;
  const program = `${post} -H 'Authorization: Bearer ${token}'`;
  for (const [kind, url] of Object.entries(urls)) {
    check((await eventually(`${curl} ${url}/`)).includes('<html'), `${kind}: Traefik serves the console`);
    const apps = await sh(`${post} -H 'Origin: ${url}' -c cookies -d '{"token":"${token}"}' ${url}/api/v1/session
      ${curl} -b cookies ${url}/api/v1/apps`);
    check(apps.includes('hello'), `${kind}: a browser's sign-in gives a cookie that reads the apps`);
    const { id } = JSON.parse(await sh(`${program} -d '{"processors":["any"]}' ${url}/api/v1/apps/outside/workers`));
    await sh(`for _ in 1 2 3 4 5 6; do ${program} -d '{}' ${url}/api/v1/workers/${id}/heartbeat; done`);
    check(true, `${kind}: an HTTP worker stays with the server at which it has logged in`);
  }
  await sh(`kubectl get configmap jobs-authority -o 'jsonpath={.data.ca\\.crt}' > authority.crt
    for name in jobs-console{,.default{,.svc{,.cluster.local}}}; do
      curl -fsS --cacert authority.crt --connect-to ::jobs-console.default.svc.cluster.local: https://$name:7401/livez
    done`);
  check(true, "the certificate has each name of the console's Service");
}
