/**
 * The rules for the fields of a service instance in the registry. Clients check an instance before they register it,
 * because some invalid values can't be encoded in Protobuf. Name servers check each request again.
 */
import { invalid } from '../base/errors.js';
import { nameLengthMax } from '../base/limits.js';

/** The fields of an instance that a client registers. */
export interface InstanceFields {
  readonly namespace: string;
  /** Empty for the default group. */
  readonly group: string;
  readonly service: string;
  readonly instanceId: string;
  readonly addresses: readonly { readonly host: string; readonly port: number }[];
  readonly zone: string;
  readonly weight: number;
  readonly tags: readonly string[];
  readonly metadata: Readonly<Record<string, string>>;
}

export const defaultWeight = 100;
const weightMax = 10_000;
const addressesMax = 8;
const hostLengthMax = 255;
const tagsMax = 32;
const tagLengthMax = 64;
const metadataEntriesMax = 64;
const metadataBytesMax = 4_096;
const namePattern: RegExp = new RegExp(`^[\\x21-\\x7e]{1,${nameLengthMax}}$`);

/** Throws INVALID if a field is invalid. The message contains the field and its limit. */
export function checkInstance(instance: InstanceFields): void {
  const { namespace, group, service, instanceId, addresses, zone, weight, tags } = instance;
  checkName('namespace', namespace);
  if (group !== '') checkName('group', group);
  checkName('service', service);
  checkName('instance id', instanceId);
  if (zone !== '') checkName('zone', zone);
  const count = addresses.length;
  if (count < 1 || count > addressesMax)
    throw invalid(`an instance must have 1 to ${addressesMax} addresses, not ${count}`);
  for (const { host, port } of addresses) {
    if (host === '' || host.length > hostLengthMax || !Number.isInteger(port) || port < 1 || port > 65_535) {
      throw invalid(`an address needs a host of at most ${hostLengthMax} characters and a port from 1 to 65535`);
    }
  }
  if (!(weight >= 0 && weight <= weightMax)) throw invalid(`the weight must be 0 to ${weightMax}, not ${weight}`);
  if (tags.length > tagsMax || tags.some((tag) => tag === '' || tag.length > tagLengthMax)) {
    throw invalid(`an instance may have at most ${tagsMax} tags of 1 to ${tagLengthMax} characters`);
  }
  const metadata = Object.entries(instance.metadata);
  const bytes = metadata.reduce((sum, [key, value]) => sum + Buffer.byteLength(key) + Buffer.byteLength(value), 0);
  if (metadata.length > metadataEntriesMax || bytes > metadataBytesMax) {
    throw invalid(
      `metadata has ${metadata.length} entries and ${bytes} bytes; ` +
        `the limits are ${metadataEntriesMax} entries and ${metadataBytesMax} bytes`,
    );
  }
}

export function checkName(what: string, name: string): void {
  if (namePattern.test(name)) return;
  throw invalid(
    `the ${what} must have 1 to ${nameLengthMax} printable ASCII characters without spaces, not "${name.slice(0, 64)}"`,
  );
}

/** The two fields of the Protobuf message `Instance` that encode a weight. See `weightFields`. */
export interface WeightFields {
  readonly weight?: number | null | undefined;
  readonly exactWeight?: number | null | undefined;
}

/**
 * Encodes a weight. The field `weight` holds only whole numbers, and 0 in that field means "use the default". So a
 * weight of 0 or a fractional weight is stored in `exactWeight`. In that case, `weight` is set to the nearest whole
 * number above 0, for programs that read only that field.
 */
export function weightFields(weight: number): { weight: number; exactWeight: number | null } {
  if (weight > 0 && Number.isInteger(weight)) return { weight, exactWeight: null };
  return { weight: Math.max(1, Math.round(weight)), exactWeight: weight };
}

export function weightFrom({ weight, exactWeight }: WeightFields): number {
  return exactWeight ?? (weight || defaultWeight);
}
