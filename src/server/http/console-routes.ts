// The console (src/console/): the page at / and the files that it loads.
//
// The package has the scripts as one file of JavaScript. In a checkout they are read as they are,
// without their types, and the packages that they import from node_modules.

import { readFile } from 'node:fs/promises';
import { stripTypeScriptTypes } from 'node:module';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { NodeView } from './node-view.ts';
import { noSuchPath, ProblemError } from './problem.ts';

const PAGE = new URL('../../console/console.html', import.meta.url);
const STYLE = new URL('../../console/console.css', import.meta.url);
const SCRIPT = new URL('../../console/console.ts', import.meta.url);

/** Where the page is told which nodes it may ask. */
const NODES = '<meta name="nodes" content="">';

/** The packages that the scripts import, as the browser finds them. */
const PACKAGES: ReadonlyMap<string, string> = new Map([
  ['preact', 'preact.js'],
  ['preact/hooks', 'preact-hooks.js'],
  ['uplot/dist/uPlot.esm.js', 'uplot.js'],
]);
const IMPORTED = /\bfrom\s*(['"])([^'"]+)\1/g;
const FILE_NAME = /^[a-z][a-z-]*\.js$/;

export const SCRIPT_ROUTE = '/console/:name';

export function addConsole(app: FastifyInstance, view: NodeView): void {
  const hidden = { schema: { hide: true }, config: { right: 'open' } };
  app.get('/', hidden, async (request, reply) => {
    reply.header('content-security-policy', securityPolicy(view));
    const nodes = `<meta name="nodes" content="${httpAddresses(view).join(' ')}">`;
    const page = await readFile(PAGE, 'utf8');
    return send(
      request,
      reply,
      'text/html',
      page.replace(NODES, () => nodes),
    );
  });
  app.get('/console/console.css', hidden, async (request, reply) => {
    return send(request, reply, 'text/css', await readFile(STYLE, 'utf8'));
  });
  app.get<{ Params: { name: string } }>(SCRIPT_ROUTE, hidden, async (request, reply) => {
    const text = await scriptNamed(request.params.name);
    if (text === undefined) throw new ProblemError(noSuchPath('GET', request.url));
    return send(request, reply, 'text/javascript', text);
  });
}

async function scriptNamed(name: string): Promise<string | undefined> {
  const isBuilt = SCRIPT.pathname.endsWith('.js');
  if (!FILE_NAME.test(name)) return undefined;
  if (isBuilt) return name === 'console.js' ? await readFile(SCRIPT, 'utf8') : undefined;
  const [imported] = [...PACKAGES].find(([, file]) => file === name) ?? [];
  if (imported !== undefined) {
    return asBrowserModule(await readFile(new URL(import.meta.resolve(imported)), 'utf8'));
  }
  const source = await readFile(new URL(name.replace(/js$/, 'ts'), SCRIPT), 'utf8').catch(
    () => undefined,
  );
  return source && asBrowserModule(withoutTypes(source));
}

function asBrowserModule(code: string): string {
  return code.replace(IMPORTED, (whole, quote: string, from: string) => {
    const file = PACKAGES.get(from) ?? from.replace(/^\.\/(.*)\.ts$/, '$1.js');
    return file === from ? whole : `from ${quote}./${file}${quote}`;
  });
}

/** Node.js warns that this is experimental, which is of no use to whoever reads the log. */
function withoutTypes(source: string): string {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return stripTypeScriptTypes(source);
  } finally {
    process.emitWarning = emitWarning;
  }
}

async function send(
  { headers }: FastifyRequest,
  reply: FastifyReply,
  type: string,
  text: string,
): Promise<FastifyReply> {
  reply.type(`${type}; charset=utf-8`).header('vary', 'accept-encoding');
  if (!headers['accept-encoding']?.includes('gzip')) return reply.send(text);
  return reply.header('content-encoding', 'gzip').send(await promisify(gzip)(text));
}

/** The page runs its own scripts only, and talks to the nodes of this cluster only. */
function securityPolicy(view: NodeView): string {
  const nodes = httpAddresses(view).filter((address) => !address.startsWith('['));
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",
    'img-src data:',
    `connect-src 'self' ${nodes.join(' ')}`.trimEnd(),
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ');
}

/** Those with other characters cannot be called, and would say something else in the page. */
const ADDRESS = /^[\w.:[\]-]+$/;

/** The addresses that serve this console. Another server may have taken that of a former member. */
export function httpAddresses(view: NodeView): readonly string[] {
  const { members = [] } = view.running()?.cluster.status() ?? {};
  return members
    .filter(({ state, httpAddress }) => state !== 'gone' && ADDRESS.test(httpAddress))
    .map(({ httpAddress }) => httpAddress);
}
