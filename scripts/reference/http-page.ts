/** The pages of the HTTP API, from the same description that a server sends as openapi.json. */
import { openApi } from '../../src/admin/http/openapi.js';
import type { Route } from '../../src/admin/http/route.js';
import { routesByTag } from '../../src/admin/http/routes.js';
import { type Schemas, WorkerSchemas } from './http-worker-schemas.js';
import { code, type Page, page, plain, table } from './markdown.js';

interface Body {
  readonly content?: { readonly 'application/json'?: { readonly schema: { readonly $ref: string } } };
}

interface Operation {
  readonly parameters: readonly { readonly name: string; readonly in: string; readonly required: boolean }[];
  readonly requestBody?: Body;
  readonly responses: Readonly<Record<number, Body>>;
}

function schemaName(body: Body | undefined): string[] {
  const name = body?.content?.['application/json']?.schema.$ref.split('/').at(-1);
  return name === undefined || name === 'EmptyRequest' ? [] : [name];
}

/** An operation's query parameters, and the name of its body. */
function inputsOf({ parameters, requestBody }: Operation, link: (name: string) => string): string {
  const query = parameters.filter((each) => each.in === 'query');
  const names = query.map(({ name, required }) => (required ? `**${code(name)}**` : code(name)));
  return [...names, ...schemaName(requestBody).map(link)].join(', ') || 'none';
}

const answerOf = ({ responses }: Operation, status: number): string[] =>
  schemaName(responses[200] ?? responses[status]);

export function httpPages(): Page[] {
  const { paths, components } = openApi(routesByTag) as {
    paths: Record<string, Record<string, Operation>>;
    components: { schemas: Schemas };
  };
  const operationOf = ({ method, path }: Route): Operation => paths[path]![method.toLowerCase()]!;
  const workerSchemas = new WorkerSchemas(
    components.schemas,
    routesByTag['Workers']!.flatMap((route) => {
      const operation = operationOf(route);
      return [...schemaName(operation.requestBody), ...answerOf(operation, route.status)];
    }),
  );
  const link = (name: string): string => workerSchemas.link(name);
  const rows = Object.values(routesByTag)
    .flat()
    .map((route) => {
      const { method, path, summary, status, event } = route;
      const operation = operationOf(route);
      return [
        code(`${method} ${path}`),
        plain(summary),
        inputsOf(operation, link),
        event === undefined ? (answerOf(operation, status).map(link)[0] ?? 'no body') : 'server-sent events',
      ];
    });
  const operations = page('http.md', 'HTTP operations', 'the routes', [
    'All paths begin with `/api/v1`. Required query parameters are bold. Names such as Run are schemas in\n' +
      '`/api/v1/openapi.json`, which describes each field. The [fields for HTTP workers](http-worker-fields.md) are also here.\n' +
      '[The HTTP API](../guide/http.md) explains access, pages and errors.',
    table(['operation', 'effect', 'query and body', 'answer'], rows),
  ]);
  return [operations, workerSchemas.page()];
}
