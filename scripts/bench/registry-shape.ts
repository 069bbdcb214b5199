/** What the registry benchmark registers and watches, for taskd and its peers. */
export interface RegistryShape {
  /** Addresses of the servers, as `host:port`. */
  readonly servers: readonly string[];
  /** For a running cluster: the value of `--server`, and the load's own namespace. */
  readonly cluster?: { readonly server: string; readonly namespace: string };
  /** Number of connections that register instances. They are spread evenly over the servers. */
  readonly connections: number;
  /** Each instance is registered once at first, and later repeatedly with higher versions. */
  readonly instances: number;
  readonly services: number;
  /** Connections that watch all services, spread over the servers. */
  readonly watchers: number;
}

/** One registration. `number` counts from 0 within a phase; registrations with a negative number are not counted. */
export interface Turn {
  readonly instance: number;
  readonly number: number;
}

/** The connection over which an instance is registered. */
export function connectionOf(instance: number, { connections }: RegistryShape): number {
  return instance % connections;
}

export function serverOf(connection: number, { servers }: RegistryShape): string {
  return servers[connection % servers.length]!;
}

export function serviceOf(instance: number, { services }: RegistryShape): string {
  return `bench-${instance % services}`;
}

/** The metadata of an instance. */
export function metadataOf(number: number): Record<string, string> {
  return { n: String(number), version: '2.14.1' };
}

/** Microseconds of a monotonic clock that all processes on this machine share. */
export function sharedUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}
