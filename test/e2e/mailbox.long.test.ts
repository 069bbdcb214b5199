import { mailboxLoad } from '../../scripts/e2e/mailbox/mailbox-load.js';
import t from '../support/tap.js';

t.test("flows handle each message once and in its sender's order, through restarts and kills", async (t) => {
  const { wrong, restarts } = await mailboxLoad(1_000, 2, (text) => t.comment(text));
  t.strictSame(wrong, []);
  t.equal(restarts, 40, 'each of the 20 flows has restarted twice');
});
