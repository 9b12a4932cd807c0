// The HTTP API reference, generated from the schemas that validate requests and serialize
// responses: as OpenAPI 3.1 for programs, and as an HTML page for people. The page needs no scripts
// and no external files, so it works behind any firewall and in any browser. An existing viewer
// would make the package several times as large.

import swagger from '@fastify/swagger';
import type { FastifyInstance } from 'fastify';
import { KVORUM_VERSION } from '../../base/versions.ts';
import { HIDDEN_AND_OPEN, ProblemResponse } from './route.ts';

const ABOUT =
  'Every key belongs to a keyspace. Reads return a context, in the X-Kvorum-Context header and ' +
  'as the ETag; a write that sends it back replaces exactly what was read. Errors are JSON: { ' +
  'code, message, fix, docs }. 503 means that nothing was written, 504 that the outcome is ' +
  'unknown.';

const PAGE_POLICY = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";

/** The route groups, in the order in which the page shows them. */
const TAGS = [
  { name: 'keys', description: 'Values and their metadata.' },
  { name: 'keyspaces', description: 'Keyspaces and the guarantees that each provides.' },
  { name: 'redis', description: 'Redis commands, in the format of @upstash/redis.' },
  { name: 'changes', description: 'The change feed and its consumers.' },
  { name: 'cluster', description: 'For probes, dashboards and operators.' },
  { name: 'members', description: 'Adding and removing nodes.' },
  { name: 'repair', description: 'Repair of replicas that differ.' },
  { name: 'backup', description: 'Routes used by `kvorum backup` and `kvorum restore`.' },
];

/** Starts collecting routes for the OpenAPI document. Call it before the routes are added. */
export async function collectRoutes(app: FastifyInstance): Promise<void> {
  app.addSchema(ProblemResponse);
  await app.register(swagger, {
    refResolver: { buildLocalReference: (schema, _base, _part, i) => String(schema.$id ?? i) },
    openapi: {
      openapi: '3.1.0',
      info: { title: 'Kvorum', version: KVORUM_VERSION, description: ABOUT },
      tags: TAGS,
    },
  });
}

/** Adds /v1/openapi.json and /v1/docs. */
export function addDocument(app: FastifyInstance): void {
  let page: string | undefined;
  app.get('/v1/openapi.json', HIDDEN_AND_OPEN, async () => app.swagger());
  app.get('/v1/docs', HIDDEN_AND_OPEN, async (_, reply) => {
    page ??= apiPage(app.swagger() as unknown as ApiDocument);
    return reply
      .type('text/html; charset=utf-8')
      .header('content-security-policy', PAGE_POLICY)
      .send(page);
  });
}

interface ApiDocument {
  readonly info: {
    readonly title: string;
    readonly version: string;
    readonly description?: string;
  };
  readonly tags: readonly { readonly name: string; readonly description: string }[];
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

interface Operation {
  readonly operationId?: string;
  readonly summary?: string;
  readonly description?: string;
  readonly tags?: readonly string[];
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, ApiResponse>>;
}

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly description?: string;
  readonly required?: boolean;
  readonly schema: Schema;
}

interface ApiResponse {
  readonly description: string;
  readonly headers?: Readonly<Record<string, { readonly description?: string }>>;
  readonly content?: Content;
}

type Content = Readonly<Record<string, { readonly schema: Schema }>>;

/** The subset of JSON Schema that our responses use. */
interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly description?: string;
  readonly enum?: readonly unknown[];
  readonly default?: unknown;
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly patternProperties?: Readonly<Record<string, Schema>>;
}

const STYLE = `
  :root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif; }
  body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem; }
  h2 { margin: 3rem 0 0; text-transform: capitalize; }
  h3 { font: 600 1rem ui-monospace, monospace; margin: 2rem 0 0; border-top: 1px solid #8884;
       padding-top: 1rem; overflow-wrap: anywhere; }
  h3 b, nav b { display: inline-block; min-width: 5rem; color: light-dark(#0550ae, #79c0ff); }
  nav a { display: block; font-family: ui-monospace, monospace; overflow-wrap: anywhere;
          color: inherit; text-decoration: none; }
  table { border-collapse: collapse; width: 100%; }
  td { vertical-align: top; padding: .15rem 1rem .15rem 0; }
  td:first-child { white-space: nowrap; font-family: ui-monospace, monospace; width: 14rem; }
  ul { margin: 0; padding-left: 1.2rem; }
  code { font-family: ui-monospace, monospace; }
  small { opacity: .7; }`;

function apiPage({ info, tags, paths, components }: ApiDocument): string {
  const allOperations = Object.entries(paths).flatMap(([path, methods]) => {
    return Object.entries(methods).map(([method, operation]) => ({ path, method, operation }));
  });
  const groups = tags.map(({ name, description }) => {
    return { name, description, operations: allOperations.filter((each) => isTagged(each, name)) };
  });
  const sections = groups.map((group) => {
    const operations = group.operations.map(operationHtml).join('\n');
    const heading = `<h2>${escapeHtml(group.name)}</h2>`;
    return `${heading}\n<p>${proseHtml(group.description)}</p>\n${operations}`;
  });
  const schemas = Object.entries(components.schemas).map(([name, schema]) => {
    return `<h3 id="${escapeHtml(name)}">${escapeHtml(name)}</h3>${schemaHtml(schema)}`;
  });
  const links = groups
    .flatMap((group) => group.operations)
    .map((place) => {
      return `<a href="#${anchorOf(place)}">${nameHtml(place)}</a>`;
    });
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(info.title)} HTTP API</title>
<style>${STYLE}</style>
<h1>${escapeHtml(info.title)} HTTP API <small>${escapeHtml(info.version)}</small></h1>
<p>${proseHtml(info.description ?? '')}</p>
<p>For programs: <a href="/v1/openapi.json">/v1/openapi.json</a></p>
<nav>${links.join('\n')}</nav>
${sections.join('\n')}
<h2>Errors</h2>
${schemas.join('\n')}
</html>
`;
}

interface Endpoint {
  readonly path: string;
  readonly method: string;
  readonly operation: Operation;
}

function isTagged({ operation }: Endpoint, tag: string): boolean {
  return operation.tags?.includes(tag) ?? false;
}

function nameHtml({ method, path }: Endpoint): string {
  return `<b>${method.toUpperCase()}</b> ${escapeHtml(path)}`;
}

function anchorOf({ path, method, operation }: Endpoint): string {
  return escapeHtml(operation.operationId ?? `${method}${path}`);
}

function operationHtml(place: Endpoint): string {
  const { operation } = place;
  const { summary = '', description = '', parameters = [], requestBody, responses } = operation;
  const rows = [
    ...parameters.map(parameterHtml),
    ...(requestBody === undefined ? [] : [row('body', contentHtml(requestBody.content))]),
    ...Object.entries(responses).map(([status, response]) => row(status, responseHtml(response))),
  ];
  return `<h3 id="${anchorOf(place)}">${nameHtml(place)}</h3>
<p>${proseHtml(summary)}. ${proseHtml(description)}</p>
<table>${rows.join('\n')}</table>`;
}

function parameterHtml({
  name,
  in: location,
  description = '',
  required,
  schema,
}: Parameter): string {
  const defaultNote = schema.default === undefined ? '' : `, default ${String(schema.default)}`;
  const note = `${location}${required ? ', required' : ''}${defaultNote}`;
  return row(name, `${proseHtml(description)} <small>${escapeHtml(note)}</small>`);
}

function responseHtml({ description, headers = {}, content = {} }: ApiResponse): string {
  const lines = Object.entries(headers).map(([name, header]) => {
    return `<li><code>${escapeHtml(name)}</code> ${proseHtml(header.description ?? '')}</li>`;
  });
  const list = lines.length === 0 ? '' : `<ul>${lines.join('')}</ul>`;
  return `${proseHtml(description)} ${contentHtml(content)}${list}`;
}

function contentHtml(content: Content): string {
  const types = Object.entries(content).map(([type, { schema }]) => {
    const name = schema.$ref?.split('/').at(-1);
    if (name !== undefined) return `<a href="#${escapeHtml(name)}">${escapeHtml(name)}</a>`;
    const fields = schemaHtml(schema);
    const label = `<small>${escapeHtml(type)}</small>`;
    return fields === '' ? label : `<details><summary>${label}</summary>${fields}</details>`;
  });
  return types.join('');
}

/** Renders the fields of an object, or of the objects in a list; empty if there are no fields. */
function schemaHtml(schema: Schema): string {
  const { properties, items, patternProperties = {}, required = [] } = schema;
  const inner = items ?? Object.values(patternProperties)[0];
  if (properties === undefined) return inner === undefined ? '' : schemaHtml(inner);
  const fields = Object.entries(properties).map(([name, field]) => {
    const note = `${typeOf(field)}${required.includes(name) ? '' : ', optional'}`;
    const about = `<code>${escapeHtml(name)}</code> <small>${escapeHtml(note)}</small>`;
    return `<li>${about} ${proseHtml(field.description ?? '')}${schemaHtml(field)}</li>`;
  });
  return `<ul>${fields.join('')}</ul>`;
}

function typeOf({ type, enum: choices, anyOf, items }: Schema): string {
  if (choices !== undefined) return choices.join(' | ');
  if (anyOf !== undefined) return anyOf.map(typeOf).join(' | ');
  return items === undefined ? (type ?? 'any') : `list of ${typeOf(items)}`;
}

function row(name: string, html: string): string {
  return `<tr><td>${escapeHtml(name)}</td><td>${html}</td></tr>`;
}

function proseHtml(raw: string): string {
  return escapeHtml(raw).replace(/`([^`]+)`/g, '<code>$1</code>');
}

function escapeHtml(raw: string): string {
  return raw.replace(/[&<>"]/g, (each) => `&#${each.charCodeAt(0)};`);
}
