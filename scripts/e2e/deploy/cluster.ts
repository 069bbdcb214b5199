/** The sandbox's Kubernetes, which enforces RBAC and the level `restricted`, and what its checks share. */
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { buildImage } from './image.js';
import { check, eventually, sh, sources } from './shell.js';

export const chart = 'examples/deploy/chart';
/** Several releases must fit on one small node. */
export const oneNode = {
  image: 'taskd',
  antiAffinity: 'preferred',
  resources: { requests: { cpu: '100m', memory: '256Mi' } },
};
let started: Promise<void> | undefined;

/** Starts Kubernetes once, and gives its node the image `taskd`. */
export const startCluster = (): Promise<void> => (started ??= start());

async function start(): Promise<void> {
  await buildImage();
  await sh(`bash '${sources}/kubernetes.sh'
    tar -C /usr/bin -c catatonit | podman import --change 'ENTRYPOINT=["/catatonit","-P"]' - localhost/pause
    podman save localhost/pause | ctr --namespace k8s.io images import -
    kubectl create namespace shop
    kubectl label namespace default shop pod-security.kubernetes.io/enforce=restricted`);
  await eventually('kubectl wait node/sandbox --for condition=Ready');
  await sh('podman tag localhost/taskd docker.io/library/taskd');
  await pushImage('docker.io/library/taskd');
  check(true, 'Kubernetes runs');
}

/** Takes the place of a registry. */
export const pushImage = (name: string): Promise<string> =>
  sh(`podman save ${name} | ctr --namespace k8s.io images import -`);

export const secret = (name: string, key: string): Promise<string> =>
  sh(`kubectl get secret ${name} -o go-template='{{index .data "${key}" | base64decode}}'`);

export function healthy(release: string): Promise<string> {
  return eventually(`kubectl rollout status statefulset/${release} --timeout 5m
    kubectl wait pod --selector app=${release} --for condition=Ready
    kubectl exec ${release}-0 -- taskctl cluster health`);
}

export async function greets(release: string): Promise<boolean> {
  const greet = `taskctl runs submit hello greet --args '{"name":"you"}' --wait`;
  return (await sh(`timeout 200 kubectl exec ${release}-0 -- ${greet}`)).includes('hello you');
}

export async function withClient<T>(servers: string, use: (client: TaskdClient) => Promise<T>): Promise<T> {
  const client = new TaskdClient({ servers, logger: silentLogger });
  return use(client).finally(() => client.close());
}

export const clientsOf = (release: string): Promise<string> => secret(`${release}-clients`, 'TASKD_SERVER');

export async function showsRun(servers: string, runId: string): Promise<boolean> {
  return (await withClient(servers, ({ runs }) => runs.get(runId)))?.state === 'READY';
}
