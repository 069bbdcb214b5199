import { Retry } from '../../../src/base/errors.js';
import { ArtifactServers } from '../../../src/client/artifacts/artifact-servers.js';
import { brokerService, instanceFrom, kafkaKey } from '../../../src/discovery/instance.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

t.test('the server that answered last is asked first', async (t) => {
  const at = (port: number) => ({ host: 'host', port });
  const listed = [1, 2, 3].map((port) => instanceFrom({ addresses: [at(port)], metadata: { [kafkaKey]: 'id' } }));
  const servers = new ArtifactServers(new ManualClock(), async () => listed);
  servers.report(at(3));
  servers.report(at(2), new Error('stands by'));
  t.same(await servers.brokers(), [3, 1, 2].map(at));
});

t.test('a broker that is no longer listed is still asked', async (t) => {
  const addresses = [{ host: 'host', port: 1 }];
  const listed = [instanceFrom({ addresses })];
  const servers = new ArtifactServers(new ManualClock(), async () => listed.splice(0));
  t.same([await servers.brokers(), await servers.brokers()], [addresses, addresses]);
});

t.test('on Kafka, callers wait 10 seconds for a first server, and without a limit for its return', async (t) => {
  const clock = new ManualClock();
  const listed = [instanceFrom({ addresses: [{ host: 'host', port: 1 }], metadata: { [kafkaKey]: 'id' } })];
  const servers = new ArtifactServers(clock, async (service) =>
    service === brokerService || clock.ms === 20_000 ? listed : [],
  );
  const outcomes: unknown[] = [];
  for (const ms of [0, 9_999, 10_000, 20_000, 30_000, 900_000]) {
    clock.ms = ms;
    outcomes.push(
      await servers.brokers().then(
        () => 'found',
        ({ retry }) => retry,
      ),
    );
  }
  t.same(outcomes, [Retry.OTHER, Retry.OTHER, Retry.NEVER, 'found', Retry.OTHER, Retry.OTHER]);
});
