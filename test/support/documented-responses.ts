// Checks HTTP responses against the node's OpenAPI document, so that a client generated from the
// document only encounters statuses, headers and fields that it knows.

import { ok } from 'node:assert/strict';
import { Errors } from 'typebox/schema';

type Schema = Readonly<Record<string, unknown>>;

interface ResponseSpec {
  readonly headers?: Readonly<Record<string, unknown>>;
  readonly content?: Readonly<Record<string, { readonly schema: Schema }>>;
}

interface Operation {
  readonly responses: Readonly<Record<string, ResponseSpec>>;
}

export interface ApiDocument {
  readonly openapi: string;
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** Headers that the document must list. Other headers are common to all responses. */
const DOCUMENTED_HEADERS = /^(x-kvorum-.*|etag|location|content-range|retry-after)$/;

/**
 * Throws if the document does not describe the response. Paths and methods that are not in the
 * document are ignored.
 */
export async function assertDocumented(
  { paths, components }: ApiDocument,
  method: string,
  response: Response,
): Promise<void> {
  const { pathname } = new URL(response.url);
  const path = Object.keys(paths).find((each) => patternOf(each).test(pathname));
  const operation = paths[path ?? '']?.[method.toLowerCase().replace('head', 'get')];
  if (operation === undefined) return;
  const { status, headers } = response;
  const about = `${method} ${path}: ${status}`;
  const spec = operation.responses[status] ?? operation.responses[`${Math.floor(status / 100)}XX`];
  ok(spec, about);
  const known = Object.keys(spec.headers ?? {}).map((name) => name.toLowerCase());
  const unknown = [...headers.keys()].filter(
    (name) => DOCUMENTED_HEADERS.test(name) && !known.includes(name),
  );
  ok(unknown.length === 0, `${about} with ${unknown.join(', ')}`);
  const [type = ''] = (headers.get('content-type') ?? '').split(';');
  if (type !== 'application/json' || method === 'HEAD') return;
  const schema = spec.content?.[type]?.schema;
  ok(schema, `${about} in JSON`);
  const name = String(schema.$ref ?? '').replace('#/components/schemas/', '');
  const [isValid, errors] = Errors(components.schemas[name] ?? schema, await response.json());
  ok(isValid, `${about}: ${JSON.stringify(errors)}`);
}

function patternOf(path: string): RegExp {
  return new RegExp(`^${path.replace(/\{\w+\}/g, '[^/]+')}$`);
}
