/**
 * Reads the settings of taskd from flags and environment variables. Reports all errors at the same time, not only the
 * first one.
 */

import { resolve } from 'node:path';
import { definedFields } from '../../base/options.js';
import { withoutTokens } from '../../base/secrets.js';
import { artifactDefaults } from '../../roles/broker/artifacts/artifact-store.js';
import { noQuota } from '../../roles/broker/client-quota.js';
import { historyDefaults } from '../../roles/broker/history/history-store.js';
import type { Environment } from '../../runtime/process.js';
import type { ServerConfig } from '../../server/server.js';
import type { AdmittedUsers } from '../../text/accounts.js';
import { type Flags, GivenSettings } from './given-settings.js';
import { withoutPassword } from './kafka-url.js';
import type { Command, LogFormat, LogLevel, Values } from './settings.js';
import { type Setup, setupFaults, setupOf, setupWarnings } from './setup.js';

export const defaultShards = 16;

export interface LogSettings {
  readonly logLevel: LogLevel;
  readonly logFormat: LogFormat;
}

/** The settings of a `Server`, and those of the program around it. */
export interface HostConfig extends ServerConfig, LogSettings {
  /** Absolute path of the file with the instances that name servers list without a registration. */
  readonly staticInstancesFile: string | undefined;
  /** Absolute path of the file with the receivers and rules of alarms. */
  readonly alarmsFile?: string;
  /** Absolute path of the file with the OpenID Connect provider. */
  readonly signInFile?: string;
  /** The accounts that the server answers besides its own and root. `all` if it has tokens, or --security is off. */
  readonly localUsers: AdmittedUsers;
  /** True if `shards` is from a flag. Only a new cluster reads it. */
  readonly hasShardsFlag?: true;
  /** One sentence for each flag that has no effect on this server. */
  readonly warnings: readonly string[];
}

/** All errors in the settings. Each line gives the setting, its value (with tokens redacted), and what to do. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly lines: readonly string[];

  constructor(faults: readonly string[]) {
    const lines = faults.map(withoutTokens).map(withoutPassword);
    super(lines.join('\n'));
    this.lines = lines;
  }
}

/** Flags override environment variables, which override the defaults. Throws a `ConfigError` with all errors. */
export function readConfig(
  command: Command,
  flags: Flags,
  allVariables: Environment,
  workingDirectory: string,
): HostConfig {
  const given = new GivenSettings(command, flags, allVariables);
  const setup = setupOf(command, given);
  const faults = [...given.faults, ...setupFaults(given, setup)];
  if (faults.length > 0) throw new ConfigError(faults);
  const warnings = [...setupWarnings(given, setup)];
  return {
    ...fieldsOf(given.values, setup),
    ...pathsOf(given.values, setup, workingDirectory),
    warnings,
    ...(given.fromFlags.includes('shards') && { hasShardsFlag: true }),
  };
}

/** The fields that name files and folders. */
function pathsOf(values: Partial<Values>, { roles, looksUp, data }: Setup, workingDirectory: string) {
  const absolute = (path: string | undefined): string | undefined => path && resolve(workingDirectory, path);
  // A scheduler-only process uses a data folder only if --data or --log is given. Without a folder, the discovery cache
  // has no default location.
  const hasFolder = values.data !== undefined || values.log !== undefined || roles.some((role) => role !== 'scheduler');
  const cache = values.discoveryCache ?? (hasFolder ? `${data}/discovery-cache` : undefined);
  const [certificate, key] = [absolute(values.tlsCert), absolute(values.tlsKey)];
  return {
    dataFolder: resolve(workingDirectory, data),
    hasFolder,
    staticInstancesFile: absolute(values.staticInstances),
    ...definedFields({
      certificateFiles: certificate && key ? { certificate, key } : undefined,
      keysFolder: absolute(values.keys),
      discoveryCacheFile: looksUp ? absolute(cache) : undefined,
      signInFile: absolute(values.signIn),
      alarmsFile: absolute(values.alarms),
      pluginFiles: values.plugin && [...new Set(values.plugin.map((path) => resolve(workingDirectory, path)))],
    }),
  };
}

/** The other fields, with their defaults. */
function fieldsOf(values: Partial<Values>, { command, roles, listen, adminListen, nameServers, needsTokens }: Setup) {
  const { minFree } = values;
  const minFreeBytes = typeof minFree === 'number' ? minFree : undefined;
  return {
    ...{ roles, listen, nameServers, needsTokens },
    adminListen: adminListen.port === 0 ? undefined : adminListen,
    localUsers: needsTokens || values.security === 'off' ? ('all' as const) : (values.localUsers ?? []),
    shards: values.shards ?? defaultShards,
    nodeId: values.nodeId,
    zone: values.zone ?? '',
    onPeerLoss: values.onPeerLoss ?? 'freeze',
    autoCreateTopics: values.autoCreate ?? command === 'standalone',
    produceQuota: values.produceQuota ?? noQuota,
    fetchQuota: values.fetchQuota ?? noQuota,
    zeroCopy: values.zeroCopy ?? 'auto',
    space: { reserveBytesMax: 64 * 1024 ** 2, ...definedFields({ minFreeBytes }) },
    scrubBytesPerSecond: values.scrubRate ?? 4 * 1024 ** 2,
    writesHistory: values.history ?? true,
    history: {
      retentionMs: values.historyTime ?? historyDefaults.retentionMs,
      retentionBytes: values.historySize ?? historyDefaults.retentionBytes,
      detailBytes: values.historyDetailSize ?? historyDefaults.detailBytes,
    },
    artifacts: {
      leaseMs: values.artifactTime ?? artifactDefaults.leaseMs,
      quotas: values.artifactQuota ?? artifactDefaults.quotas,
    },
    logLevel: values.logLevel ?? 'info',
    logFormat: values.logFormat ?? 'auto',
    ...definedFields({
      advertise: values.advertise,
      invites: values.printTokens,
      join: values.join,
      kafka: values.log,
      bucket: values.artifactBucket,
      brokers: values.brokers,
      minFreeShare: typeof minFree === 'object' ? minFree.share : undefined,
      memoryBytesMax: values.memoryMax,
      release: values.compatibleWith,
      publicUrl: values.publicUrl,
      adminNames: values.adminNames,
    }),
  };
}
