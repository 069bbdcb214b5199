import type { KnownService } from './instance-table.js';

/**
 * Minimum number of instances for protection. With fewer, a single failure would already affect at least half of the
 * service.
 */
const protectedMin = 3;

/**
 * Updates whether a service is protected, and returns true if this changed. If less than half of a service's instances
 * are healthy, this node's view is probably wrong, because instances rarely fail together. So the service becomes
 * protected, which tells clients to use all of its instances. The health of each instance is still reported as
 * observed. Protection ends when half of the instances are healthy again. Only a service that was healthy before can
 * become protected.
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
