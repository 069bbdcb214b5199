import { encodePayload } from '../../../src/model/payload.js';
import { splitPayload } from '../../../src/model/values/trailer.js';
import t from '../../support/tap.js';

t.test('bytes are copied, so the caller may reuse them', (t) => {
  for (const bytes of [Uint8Array.of(1, 2, 3), Buffer.of(0, 1, 2, 3).subarray(1)]) {
    const payload = encodePayload(bytes, 'the arguments');
    bytes.fill(9);
    t.strictSame([...splitPayload(payload).body], [1, 2, 3]);
  }
  t.end();
});
