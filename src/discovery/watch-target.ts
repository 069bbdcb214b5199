import { defaultNamespace } from './instance.js';

/** Selects instances of a service. */
export interface WatchScope {
  /** The namespace in which the instances have registered. Default: `taskd`. */
  readonly namespace?: string;
  /** The group in which the instances have registered. Default: the group whose name is empty. */
  readonly group?: string;
  /**
   * Selects instances, for example `zone=east,!canary`; see "Selectors" in docs/guide/discovery.md. Default: all instances.
   */
  readonly selector?: string;
}

/**
 * What to watch in the registry: a service name, and a `WatchScope` with its defaults filled in. An empty service name
 * means all services of the group.
 */
export interface WatchTarget {
  readonly namespace: string;
  readonly group: string;
  readonly service: string;
  readonly selector: string;
}

export function targetOf(service: string, scope: WatchScope): WatchTarget {
  const { namespace = defaultNamespace, group = '', selector = '' } = scope;
  return { namespace, group, service, selector };
}

/** Returns a string that uniquely identifies the target. */
export function targetKey({ namespace, group, service, selector }: WatchTarget): string {
  return [namespace, group, service, selector].join('\n');
}
