// Compresses V8's format, which only Node.js programs can read.
import { deserialize, serialize } from 'node:v8';
import { gunzipSync, gzipSync } from 'node:zlib';

/** @type {import('taskd/worker').PayloadCodec} */
export default {
  encode: (value) => gzipSync(serialize(value)),
  decode: (bytes) => deserialize(gunzipSync(bytes)),
  file: import.meta.url,
};
