import { writeFileSync } from 'node:fs';
import { silentLogger } from '../../src/base/logger.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { callbackKey } from '../../src/processors/http/callbacks.js';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { accessToken } from '../../src/programs/taskd/xxl-gateway/gateway-flags.js';
import type { PasswordLogin } from '../../src/server/kafka/login.js';
import { kafkaSettings } from '../../src/server/kafka/open-kafka.js';
import { givenPassphrase } from '../../src/server/security/passphrase.js';
import { secretSetting } from '../../src/text/settings-file.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

function kafkaPassword(TASKD_KAFKA_PASSWORD: string, more = ''): string {
  const url = parseKafkaUrl(`kafka://a?sasl=plain&user=me${more}`);
  const { sasl } = kafkaSettings({ clock: new ManualClock(), logger: silentLogger }, url, { TASKD_KAFKA_PASSWORD });
  return (sasl as PasswordLogin).password;
}

t.test('every secret may end in a line end', async (t) => {
  const secret = 's'.repeat(32);
  const file = `${t.testdir()}/secret`;
  for (const end of ['\n', '\r\n', '\r', '\n\n']) {
    const text = secret + end;
    writeFileSync(file, text);
    const read = [
      kafkaPassword(text),
      kafkaPassword('', `&password-file=${file}`),
      parseServers(`taskd://${secret}@a${end}`).credentials?.token,
      parseServers(`taskd://${text}@a`).credentials?.token,
      accessToken({ TASKD_XXL_TOKEN: text }, { host: '127.0.0.1', port: 1 }),
      callbackKey(file),
      await givenPassphrase({ TASKD_BACKUP_PASSPHRASE: text }),
      await givenPassphrase({}, file),
      // Alarms, sign-in, and the headers of HTTP jobs.
      ...[text, { env: 'A' }, { file }].map((source) => secretSetting(file, { A: text }, String).parse(source)),
    ];
    t.strictSame(read, Array(read.length).fill(secret));
  }
  t.equal(kafkaPassword(' a \n'), ' a ');
  t.throws(() => kafkaPassword('a\nb'), /TASKD_KAFKA_PASSWORD has a line break/);
});
