import type { KnownService } from './instance-table.js';

/**
 * A service needs at least this many instances to become protected (see `updateProtection`). With fewer, a single
 * failure would already affect at least half of the service.
 */
const protectedMin = 3;

/**
 * Updates `service.isProtected`, and returns true if it changed. Clients use all instances of a *protected* service,
 * even the unhealthy ones. The health of each instance is still reported as observed.
 *
 * A service becomes protected when the share of its healthy instances drops below half. Instances rarely fail together,
 * so this node's view is then probably wrong. Protection ends when at least half of the instances are healthy again, or
 * when fewer than `protectedMin` are visible. A service that never had half of its instances healthy doesn't become
 * protected.
 */
export function updateProtection(service: KnownService): boolean {
  const isHealthy = service.healthyCount * 2 >= service.visibleCount;
  let isProtected = service.isProtected;
  if (isHealthy || service.visibleCount < protectedMin) isProtected = false;
  else if (service.wasHealthy) isProtected = true;
  service.wasHealthy = isHealthy && service.visibleCount > 0;
  if (isProtected === service.isProtected) return false;
  service.isProtected = isProtected;
  return true;
}
