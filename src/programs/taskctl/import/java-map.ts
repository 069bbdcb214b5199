/** Reads a map in Java's serialization format, as Quartz stores a JobDataMap. */
import { payloadBytesMax } from '../../../model/artifact-limits.js';
import { JavaObject, type JavaValue, readJavaStream } from './java-stream.js';
import { exactNumber, type JobData, type JobValue } from './quartz-values.js';

const boxes = /^java\.lang\.(?:Boolean|Character|Byte|Short|Integer|Long|Float|Double)$/;
/** Bounds the time spent on a BigInteger, and the length of a BigDecimal's text. */
const digitsMax = 1_000;

/** Returns undefined unless the stream has a map whose keys are strings. */
export function readJavaMap(bytes: Buffer): JobData | undefined {
  const root = readJavaStream(bytes);
  // A JobDataMap wraps a HashMap.
  const map = root instanceof JavaObject ? (root.fields.get('map') ?? root) : undefined;
  if (!(map instanceof JavaObject) || !/^java\.util\.(?:Linked)?HashMap$/.test(map.className)) return undefined;
  const data = new Map<string, JobValue>();
  let length = 0;
  for (let at = 0; at < map.extras.length; at += 2) {
    const [key, value] = [map.extras[at], jobValue(map.extras[at + 1])];
    if (typeof key !== 'string') return undefined;
    // With references, a small stream can stand for more text than fits in memory.
    length += key.length + (JSON.stringify(value)?.length ?? 0);
    if (length > payloadBytesMax) return undefined;
    data.set(key, value);
  }
  return data;
}

function jobValue(value: JavaValue | undefined): JobValue {
  if (value === null || typeof value === 'string') return value;
  if (!(value instanceof JavaObject)) return undefined;
  if (boxes.test(value.className)) {
    const inner = value.fields.get('value');
    if (typeof inner === 'bigint') return exactNumber(String(inner));
    return typeof inner === 'object' || (typeof inner === 'number' && !Number.isFinite(inner)) ? undefined : inner;
  }
  const isDecimal = value.className === 'java.math.BigDecimal';
  const integer = bigInteger(isDecimal ? value.fields.get('intVal') : value);
  const scale = isDecimal ? Number(value.fields.get('scale')) : 0;
  return integer === undefined || !(Math.abs(scale) <= digitsMax) ? undefined : exactNumber(decimal(integer, scale));
}

function bigInteger(value: JavaValue | undefined): bigint | undefined {
  if (!(value instanceof JavaObject) || value.className !== 'java.math.BigInteger') return undefined;
  const magnitude = value.fields.get('magnitude');
  if (!Buffer.isBuffer(magnitude) || magnitude.length > digitsMax) return undefined;
  return BigInt(`0x0${magnitude.toString('hex')}`) * (value.fields.get('signum') === -1 ? -1n : 1n);
}

/** Writes `integer` with `scale` digits after the point. */
function decimal(integer: bigint, scale: number): string {
  if (scale <= 0) return String(integer * 10n ** BigInt(-scale));
  const digits = String(integer < 0n ? -integer : integer).padStart(scale + 1, '0');
  return `${integer < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}
