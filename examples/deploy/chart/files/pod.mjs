// What the scripts in a server's pod share: the release's settings, and access to its Secrets.
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { hostname } from 'node:os';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

export const isFirst = hostname().endsWith('-0');
// A folder counts as having the keys once it has authority.pem, so that file is written last.
export const keyFiles = ['token-key.pem', 'authority.pem'];

/** Kubernetes updates this file while the pod runs. */
export const readRelease = () => JSON.parse(readFileSync('/chart/release.json', 'utf8'));

export async function readSecret(secret) {
  const { data = {} } = await call('GET', secret);
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]));
}

export const writeSecret = (secret, stringData) => call('PATCH', secret, JSON.stringify({ stringData }));

/** Repeats `work` until it succeeds, and logs each new error. */
export async function retry(work) {
  for (let logged; ; await sleep(2_000)) {
    try {
      return await work();
    } catch ({ message }) {
      if (message !== logged) console.log(`waiting: ${message}`);
      logged = message;
    }
  }
}

async function call(method, { namespace, name }, body) {
  const options = {
    method,
    host: process.env.KUBERNETES_SERVICE_HOST,
    port: process.env.KUBERNETES_SERVICE_PORT,
    path: `/api/v1/namespaces/${namespace}/secrets/${name}`,
    ca: readFileSync('/account/ca.crt'),
    headers: {
      authorization: `Bearer ${readFileSync('/account/token')}`,
      'content-type': 'application/merge-patch+json',
    },
    // Bypasses the proxy that the servers may have for alarms.
    agent: false,
    signal: AbortSignal.timeout(10_000),
  };
  const response = await new Promise((resolve, reject) => request(options, resolve).on('error', reject).end(body));
  const answer = await json(response);
  if (response.statusCode === 200) return answer;
  const error = new Error(`Kubernetes refused a ${method} in ${namespace}: ${answer.message}`);
  throw Object.assign(error, { status: response.statusCode });
}
