/** The operations on services, schedulers, tokens and sessions. */
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { no, type Operation, type Rows, type Values } from '../row.js';
import type { Stage } from '../stage.js';
import { inAMonth, notInPython } from './samples.js';

const forOperators = { library: no('it has no calls that manage the cluster'), python: notInPython };
const forBrowsers = { ...forOperators, taskctl: no('it serves browsers') };
const signIn = { testedIn: 'admin/sign-in/sign-in' };

async function brokerInstance({ http }: Stage): Promise<Values> {
  const service = 'taskd.broker';
  return { service, instance: (await http('GET', `/services/${service}/instances`)).instances[0].instanceId };
}

async function token({ http }: Stage, { fresh }: Values): Promise<Values> {
  await http('POST', '/tokens', { name: fresh, rights: ['view'] });
  return { token: fresh };
}

const namespace = { value: 'staging' };
const scope: Rows = {
  namespace: { ...namespace, refusal: /in the namespace staging/ },
  group: { value: 'blue', refusal: /the group blue/ },
};
const selector = { value: 'zone=east' };
const holder = { given: { name: '{fresh}', rights: ['submit:shop'] } };
const holderRows: Rows = {
  name: { value: '{app}' },
  rights: { value: ['submit:shop'], taskctl: ['--submit', 'shop'] },
};
const lifeMs = { ...inAMonth('IssueTokenRequest.expiresMs'), taskctl: 'expires' };

export const clusterOperations: readonly Operation[] = [
  { id: 'listServices', at: 'ListServicesRequest', ...forOperators, taskctl: 'ns services', rows: { namespace } },
  { id: 'listOverrides', at: 'ListOverridesRequest', ...forOperators, taskctl: 'ns overrides', rows: { namespace } },
  {
    id: 'listInstances',
    at: 'ListInstancesRequest',
    before: brokerInstance,
    ...forOperators,
    taskctl: 'ns instances {service}',
    rows: { ...scope, selector },
  },
  {
    id: 'followService',
    at: 'ListInstancesRequest',
    before: brokerInstance,
    ...forBrowsers,
    rows: { namespace, group: { value: 'blue' }, selector },
  },
  {
    id: 'overrideInstance',
    at: 'SetOverrideRequest',
    before: brokerInstance,
    given: { weight: 3 },
    ...forOperators,
    taskctl: 'ns weight {service} {instance} {weight}',
    rows: {
      ...scope,
      weight: { value: 7 },
      mode: { value: 'enabled', as: taskd.OverrideMode.OVERRIDE_ENABLED, taskctl: no('each mode is a command') },
    },
  },
  {
    id: 'moveApp',
    ...forOperators,
    taskctl: 'apps owners {app}',
    rows: { scheduler: { value: 'absent', taskctl: 'to', refusal: /absent/ } },
  },
  {
    id: 'issueToken',
    needsTokens: true,
    at: 'IssueTokenRequest',
    ...holder,
    ...forOperators,
    taskctl: 'tokens add {name}',
    rows: { ...holderRows, lifeMs },
  },
  {
    id: 'rotateToken',
    needsTokens: true,
    beforeEach: token,
    ...forOperators,
    taskctl: 'tokens rotate {token}',
    rows: { lifeMs },
  },
  {
    id: 'revokeToken',
    needsTokens: true,
    at: 'RevokeTokenRequest',
    beforeEach: token,
    ...forOperators,
    taskctl: 'tokens rotate {token}',
    rows: { afterMs: { value: 3_600_000, taskctl: 'revokeOldAfter' } },
  },
  {
    id: 'issueLink',
    needsTokens: true,
    at: 'IssueLinkRequest',
    ...holder,
    ...forOperators,
    taskctl: 'sessions link {name}',
    rows: holderRows,
  },
  { id: 'signIn', ...forBrowsers, rows: { token: signIn, link: signIn, answer: signIn } },
  { id: 'startSignIn', ...forBrowsers, rows: { returnTo: signIn } },
];
