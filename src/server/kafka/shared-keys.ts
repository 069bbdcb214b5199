/**
 * Keys and tokens of a cluster on Kafka. The private keys are in a folder that the operator copies to the servers.
 * Kafka stores only the hash of the certificate authority, and the list of tokens without their secrets. Writing that
 * hash to Kafka *registers* the keys.
 *
 * Two clusters must never share keys: a token that was revoked in one cluster would still be valid in the other. So a
 * server never registers the keys that it finds in its folder, because they might belong to another cluster. Only two
 * commands register keys: `taskd keys` for new keys, and `taskd move` for existing keys together with their token list.
 */
import { createPrivateKey } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { authorityHash, createAuthority } from '../security/authority.js';
import { TokenFile, type TokenStore } from '../security/issued-tokens.js';
import { ClusterKeeper, type ClusterKeys } from '../security/keeper.js';
import { identityIn, SecurityFolder, textOfIdentity } from '../security/security-folder.js';
import type { IssuedToken } from '../security/tokens.js';
import { newTokenKey } from '../security/tokens.js';
import type { KafkaCluster } from './kafka-cluster.js';

/** Maximum number of new or changed tokens in one record. Tokens with many rights must fit in `messageBytesMin` too. */
const recordTokensMax = 32;
const recordDropsMax = 256;

export interface SharedKeys extends ClusterKeys {
  readonly hash: string;
}

const keysFolder = (path: string): SecurityFolder => new SecurityFolder(dirname(path), basename(path));

/** Creates keys in a new or empty folder, and makes them the keys of the cluster. */
export async function createKeys(cluster: KafkaCluster, path: string, mayReplace: boolean): Promise<void> {
  if ((await readdir(path).catch(() => [])).length > 0) {
    throw new TaskdError(ErrorCode.INVALID, `${path} is not empty: choose an empty or a new folder`);
  }
  await cluster.connect(!mayReplace);
  await cluster.assertOpen();
  const replaces = cluster.records.authority;
  if (replaces !== undefined && !mayReplace) {
    const remedy = 'copy the keys from one of its servers, or add --replace to replace the keys and all tokens';
    throw new TaskdError(ErrorCode.CONFLICT, `the cluster at ${cluster.name} already has keys: ${remedy}`);
  }
  const authority = await createAuthority(cluster.client.runtime.clock.wallMs());
  await keysFolder(path).create({ 'authority.pem': textOfIdentity(authority), 'token-key.pem': newTokenKey() });
  await cluster.write({ kind: 'authority', hash: authorityHash(authority.certificate), replaces });
  assertSameKeys(cluster, await readKeys(path), path);
}

export async function readKeys(path: string): Promise<SharedKeys> {
  const read = async (name: 'authority.pem' | 'token-key.pem'): Promise<string> => {
    try {
      const text = await keysFolder(path).read(name);
      if (text === undefined) throw new Error('it is missing');
      createPrivateKey(text);
      return text;
    } catch (error) {
      const remedy =
        'copy the whole folder from another server of the cluster. For a new cluster, run "taskd keys DIR --log …"';
      throw new TaskdError(
        ErrorCode.INVALID,
        `${path}/${name} has no usable key (${(error as Error).message}): ${remedy}`,
      );
    }
  };
  const authority = identityIn(await read('authority.pem'));
  return { authority, tokenKey: await read('token-key.pem'), hash: authorityHash(authority.certificate) };
}

/** Throws CONFLICT unless `keys` are the keys registered for the cluster. `path` is their folder, for the message. */
export function assertSameKeys({ records, name }: KafkaCluster, keys: SharedKeys, path: string): void {
  if (records.authority === keys.hash) return;
  const text =
    records.authority === undefined
      ? `the cluster at ${name} has no keys, so ${path} belongs to another cluster: check the prefix, or run "taskd keys NEW-DIR --log …"`
      : `the keys in ${path} are not the keys of the cluster at ${name}: copy the folder from a server of that cluster`;
  throw new TaskdError(ErrorCode.CONFLICT, text);
}

/** For a move to Kafka: registers the keys in the folder `path`, and copies its token list to Kafka. */
export async function importKeys(cluster: KafkaCluster, path: string): Promise<void> {
  const keys = await readKeys(path);
  await cluster.write({ kind: 'authority', hash: keys.hash, replaces: undefined });
  assertSameKeys(cluster, keys, path);
  await new KafkaTokens(cluster, keys.hash).save((await TokenFile.open(keysFolder(path))).tokens);
}

export async function sharedKeeper(cluster: KafkaCluster, path: string, dataFolder: string): Promise<ClusterKeeper> {
  const keys = await readKeys(path);
  assertSameKeys(cluster, keys, path);
  const isNew = cluster.records.tokens.size === 0;
  const { clock, logger } = cluster.client.runtime;
  return ClusterKeeper.shared(
    dataFolder,
    keys,
    new KafkaTokens(cluster, keys.hash),
    isNew,
    () => clock.wallMs(),
    logger,
  );
}

class KafkaTokens implements TokenStore {
  readonly #cluster: KafkaCluster;
  readonly #authority: string;

  constructor(cluster: KafkaCluster, authority: string) {
    this.#cluster = cluster;
    this.#authority = authority;
  }

  get tokens(): readonly IssuedToken[] {
    return [...this.#cluster.records.tokens.values()] as IssuedToken[];
  }

  /**
   * Writes only the tokens that were added, changed or removed. Writing the whole list could overwrite concurrent
   * changes from other servers.
   */
  async save(tokens: readonly IssuedToken[]): Promise<void> {
    const known = this.#cluster.records.tokens;
    const kept = new Set(tokens.map(({ id }) => id));
    const drop = [...known.keys()].filter((id) => !kept.has(id));
    const put = tokens.filter((token) => !isDeepStrictEqual(token, known.get(token.id)));
    while (put.length + drop.length > 0) {
      await this.#cluster.write({
        kind: 'tokens',
        authority: this.#authority,
        put: put.splice(0, recordTokensMax),
        drop: drop.splice(0, recordDropsMax),
      });
    }
  }
}
