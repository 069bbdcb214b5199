import { checkCompose } from './compose.js';
import { checkKafka, checkKubernetes } from './kubernetes.js';
import { checkSystemd } from './systemd.js';
import { checkTraefik } from './traefik.js';
import { checkUpgrades } from './upgrades.js';

/** In the order in which they run. Kubernetes is last, because it stays until the sandbox ends. */
export const parts: Readonly<Record<string, () => Promise<void>>> = {
  systemd: checkSystemd,
  compose: checkCompose,
  upgrades: checkUpgrades,
  traefik: checkTraefik,
  kubernetes: checkKubernetes,
  kafka: checkKafka,
};
