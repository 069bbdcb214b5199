import type { VNode } from 'preact';
import { get, pathOf } from './api.js';
import type { AppList, AppStats, JobPage } from './generated/api.js';
import { useLoaded } from './loading.js';

const retryMs = 10_000;

export function Suggestions({ id, values }: { id: string; values: readonly string[] }): VNode {
  return (
    <datalist id={id}>
      {values.map((value) => (
        <option key={value} value={value} />
      ))}
    </datalist>
  );
}

export function useAppNames(): string[] {
  const load = (signal: AbortSignal) => get<AppList>('/apps', signal);
  return useLoaded('', retryMs, load, () => true).value?.apps.map(({ name }) => name) ?? [];
}

/** The lists `apps`, with all apps, and `processors`, with the given ones and those of `app`. */
export function NameSuggestions({ app, processors = [] }: { app: string; processors?: readonly string[] }): VNode {
  const apps = useAppNames();
  return (
    <>
      <Suggestions id="apps" values={apps} />
      {apps.includes(app) ? (
        <Processors key={app} app={app} known={processors} />
      ) : (
        <Suggestions id="processors" values={processors} />
      )}
    </>
  );
}

/** Suggests the processors of the connected workers, and those of the app's first page of jobs. */
function Processors({ app, known }: { app: string; known: readonly string[] }): VNode {
  const load = async (signal: AbortSignal): Promise<string[]> => {
    const [{ workers }, { jobs }] = await Promise.all([
      get<AppStats>(pathOf(['apps', app]), signal),
      get<JobPage>(pathOf(['apps', app, 'jobs']), signal),
    ]);
    return [...workers.flatMap(({ processors }) => processors), ...jobs.map(({ processor }) => processor)];
  };
  const { value = [] } = useLoaded(app, retryMs, load, () => true);
  return <Suggestions id="processors" values={[...new Set([...known, ...value])].sort()} />;
}
