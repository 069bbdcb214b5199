/** The page of the HTTP operations, from the same description that a server sends as openapi.json. */
import { openApi } from '../../src/admin/http/openapi.js';
import { routesByTag } from '../../src/admin/http/routes.js';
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
function inputsOf({ parameters, requestBody }: Operation): string {
  const query = parameters.filter((each) => each.in === 'query');
  const names = query.map(({ name, required }) => (required ? `**${code(name)}**` : code(name)));
  return [...names, ...schemaName(requestBody)].join(', ') || 'none';
}

export function httpPage(): Page {
  const { paths } = openApi(routesByTag) as { paths: Record<string, Record<string, Operation>> };
  const rows = Object.values(routesByTag)
    .flat()
    .map(({ method, path, summary, status, event }) => {
      const operation = paths[path]![method.toLowerCase()]!;
      return [
        code(`${method} ${path}`),
        plain(summary),
        inputsOf(operation),
        event === undefined
          ? (schemaName(operation.responses[200] ?? operation.responses[status])[0] ?? 'no body')
          : 'server-sent events',
      ];
    });
  return page('http.md', 'HTTP operations', 'the routes', [
    'All paths begin with `/api/v1`. Required query parameters are bold. Names such as Run are schemas in\n' +
      '`/api/v1/openapi.json`, which describes each field. [The HTTP API](../guide/http.md) explains access, pages and errors.',
    table(['operation', 'effect', 'query and body', 'answer'], rows),
  ]);
}
