import { z } from 'zod';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { definedFields } from '../../../base/options.js';
import { defaultNamespace } from '../../../discovery/instance.js';
import { instancesOf, overrideInstance, overrideJson, registeredJson } from '../../operations/services.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';

const text = z.string();
const count = z.int().min(0);
const mode = namedEnum('InstanceMode', ['enabled', 'draining', 'disabled']);
const isFrozen = z.boolean().describe('True if the list may be stale because name servers cannot reach each other');

const scope = {
  namespace: text.default(defaultNamespace),
  group: text.default('').describe('Default: the unnamed group'),
};

const override = namedObject('InstanceOverride', {
  ...{ namespace: text, group: text, service: text, instanceId: text, mode },
  weight: count.nullable().describe('Null if the instance keeps its registered weight'),
  ...{ nodeId: text, at: z.iso.datetime().nullable() },
});

const instance = namedObject('Instance', {
  ...{ namespace: text, group: text, service: text, instanceId: text, addresses: z.array(text), zone: text },
  ...{ weight: count, tags: z.array(text), metadata: z.record(text, text), incarnation: count },
  health: namedEnum('InstanceHealth', ['up', 'suspect', 'draining', 'disabled']),
  ...{ owner: text, version: text, override: override.nullable() },
});

const service = namedObject('Service', {
  ...{ namespace: text, group: text, service: text, instances: count, healthy: count, isProtected: z.boolean() },
});

const selection = z.strictObject({
  ...scope,
  selector: text.default('').describe('Only instances that match, such as zone=east,!canary'),
});
const instanceList = namedObject('InstanceList', { instances: z.array(instance), isFrozen });

export const serviceRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/services',
    id: 'listServices',
    summary: 'List the services that have instances.',
    query: z.strictObject({ namespace: text.default('').describe('Default: all namespaces') }),
    status: 200,
    answer: namedObject('ServiceList', { services: z.array(service), isFrozen }),
    handle: async ({ names, query }) => {
      const { items, isFrozen } = await names.services(query.namespace);
      return { services: items, isFrozen };
    },
  }),
  route({
    method: 'GET',
    path: '/services/{service}/instances',
    id: 'listInstances',
    summary: 'List the instances of a service.',
    query: selection,
    status: 200,
    answer: instanceList,
    handle: async ({ names, path, query }) => {
      const { items, isFrozen, said } = await instancesOf(names, query, path['service']!);
      return { instances: items.map(registeredJson(said)), isFrozen };
    },
  }),
  route({
    method: 'GET',
    path: '/services/{service}/events',
    id: 'followService',
    summary: 'Get an event when the instances of a service change.',
    query: selection,
    status: 200,
    event: instanceList,
    handle: ({ names, path, query, follow }) =>
      follow('service', async () => {
        try {
          const { items, isFrozen, said } = await instancesOf(names, query, path['service']!);
          return { instances: items.map(registeredJson(said)), isFrozen };
        } catch (error) {
          if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
          // Keep the stream open even if the service has no instances.
          return { instances: [], isFrozen: (await names.services(query.namespace)).isFrozen };
        }
      }),
  }),
  route({
    method: 'PATCH',
    path: '/services/{service}/instances/{instance}',
    id: 'overrideInstance',
    summary: 'Drain, disable or enable an instance, or set its weight.',
    query: z.strictObject(scope),
    body: namedObject('OverrideRequest', {
      mode: mode.optional(),
      weight: z.int().min(1).max(10_000).nullable().optional().describe('Null restores the registered weight'),
    }),
    status: 200,
    answer: override,
    handle: async ({ names, path, query, body }) => {
      const weight = body.weight === null ? 0 : body.weight;
      const word = definedFields({
        ...query,
        service: path['service']!,
        instanceId: path['instance']!,
        mode: body.mode,
        weight,
      });
      return overrideJson(await overrideInstance(names, word));
    },
  }),
  route({
    method: 'GET',
    path: '/overrides',
    id: 'listOverrides',
    summary: 'List the overrides, including those for instances that are not currently registered.',
    query: z.strictObject({ namespace: text.default('').describe('Default: all namespaces') }),
    status: 200,
    answer: namedObject('OverrideList', { overrides: z.array(override) }),
    handle: async ({ names, query }) => ({ overrides: (await names.overrides(query.namespace)).map(overrideJson) }),
  }),
];
