import { z } from 'zod';
import { HttpProblem } from './problems.js';
import type { Route } from './route.js';
import { alarmRoutes } from './routes/alarms.js';
import { appEventRoutes } from './routes/app-events.js';
import { appSettingRoutes } from './routes/app-settings.js';
import { auditRoutes } from './routes/audit.js';
import { budgetRoutes } from './routes/budgets.js';
import { bulkRoutes } from './routes/bulk.js';
import { chartRoutes } from './routes/chart.js';
import { appRoutes, clusterRoutes } from './routes/cluster.js';
import { erasureRoutes } from './routes/erasure.js';
import { failureRoutes } from './routes/failures.js';
import { groupRoutes } from './routes/groups.js';
import { jobGraphRoutes } from './routes/job-graph.js';
import { jobSyncRoutes } from './routes/job-sync.js';
import { jobRoutes } from './routes/jobs.js';
import { nameServerRoutes } from './routes/name-servers.js';
import { openRunRoutes } from './routes/open-runs.js';
import { outboxRoutes } from './routes/outbox.js';
import { partRoutes } from './routes/parts.js';
import { recordRoutes } from './routes/records.js';
import { runHistoryRoutes } from './routes/run-history.js';
import { runLogRoutes } from './routes/run-logs.js';
import { runSearchRoutes } from './routes/run-search.js';
import { runRoutes } from './routes/runs.js';
import { serviceRoutes } from './routes/services.js';
import { sessionRoutes } from './routes/sessions.js';
import { signalRoutes } from './routes/signals.js';
import { stepRoutes } from './routes/steps.js';
import { taskRoutes } from './routes/tasks.js';
import { tokenRoutes } from './routes/tokens.js';
import { topicRoutes } from './routes/topics.js';
import { sharedRequestsRoute } from './routes/worker-requests.js';
import { workerStepRoutes } from './routes/worker-steps.js';
import { workerRoutes } from './routes/workers.js';

/** The operations that a worker sends for one of its runs. */
const runRequests = [...workerRoutes, ...workerStepRoutes].filter(
  ({ body }) => body instanceof z.ZodObject && 'leaseToken' in body.shape,
);

/** The operations by their OpenAPI tag. A generated client has a class or a module for each tag. */
export const routesByTag: Readonly<Record<string, readonly Route[]>> = {
  Jobs: [...jobRoutes, ...jobSyncRoutes, ...jobGraphRoutes],
  Runs: [
    ...runRoutes,
    ...failureRoutes,
    ...partRoutes,
    ...signalRoutes,
    ...stepRoutes,
    ...openRunRoutes,
    ...runLogRoutes,
    ...runHistoryRoutes,
    ...runSearchRoutes,
    ...outboxRoutes,
  ],
  Apps: [
    ...appRoutes,
    ...taskRoutes,
    ...appSettingRoutes,
    ...budgetRoutes,
    ...bulkRoutes,
    ...appEventRoutes,
    ...erasureRoutes,
  ],
  Workers: [...workerRoutes, ...workerStepRoutes, sharedRequestsRoute(runRequests)],
  Topics: [...topicRoutes, ...recordRoutes],
  Groups: groupRoutes,
  Cluster: [...clusterRoutes, ...nameServerRoutes],
  Monitoring: [...chartRoutes, ...alarmRoutes],
  Audit: auditRoutes,
  Services: serviceRoutes,
  Access: [...tokenRoutes, ...sessionRoutes],
};

/** All operations of the HTTP API. */
export const routes: readonly Route[] = Object.values(routesByTag).flat();

interface Segment {
  readonly text: string;
  readonly at: number;
}

interface Entry {
  readonly route: Route;
  /** Last first, because paths differ most at their ends. */
  readonly fixed: readonly Segment[];
  readonly variable: readonly Segment[];
}

/**
 * The routing table. `find` returns the route for a method and a path. If there is none, it returns the methods that
 * the path allows; the list is empty for an unknown path.
 */
export class RouteTable {
  /** The routes by the number of segments in their paths. */
  readonly #routes: Entry[][] = [];

  constructor(all: readonly Route[]) {
    for (const route of all) {
      const segments = route.path.split('/').map((text, at) => ({ text, at }));
      const fixed = segments.filter(({ text }) => !text.startsWith('{')).reverse();
      const variable = segments.flatMap(({ text, at }) =>
        text.startsWith('{') ? { text: text.slice(1, -1), at } : [],
      );
      (this.#routes[segments.length] ??= []).push({ route, fixed, variable });
    }
  }

  find(method: string, path: string): { route: Route; path: Record<string, string> } | readonly string[] {
    const asked = path.split('/');
    const isAsked = ({ text, at }: Segment): boolean => asked[at] === text;
    const methods: string[] = [];
    for (const { route, fixed, variable } of this.#routes[asked.length] ?? []) {
      if (!fixed.every(isAsked)) continue;
      const variables: Record<string, string> = {};
      for (const { text, at } of variable) variables[text] = decoded(asked[at]!);
      if (route.method === method) return { route, path: variables };
      if (!methods.includes(route.method)) methods.push(route.method);
    }
    return methods;
  }
}

function decoded(part: string): string {
  if (!part.includes('%')) return part;
  try {
    return decodeURIComponent(part);
  } catch {
    throw new HttpProblem(400, 'INVALID', `the path has invalid percent-encoding: ${part}`);
  }
}
