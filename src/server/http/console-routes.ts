// Serves the console (src/server/console/): the page at / and the files that it loads.
//
// The published package bundles the scripts into one JavaScript file. In a checkout, the sources
// are served with their types stripped, and the packages that they import come from node_modules.

import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { stripTypes } from '../../base/host/strip-types.ts';
import type { NodeView } from './node-view.ts';
import { noSuchPath } from './problem.ts';
import { HIDDEN_AND_OPEN } from './route.ts';

const PAGE = new URL('../console/console.html', import.meta.url);
const STYLES = [
  new URL('../console/styles/base.css', import.meta.url),
  new URL('../console/styles/layout.css', import.meta.url),
  new URL('../console/styles/components.css', import.meta.url),
  new URL('../console/styles/keys.css', import.meta.url),
];
const SCRIPT = new URL('../console/console.ts', import.meta.url);

/** The placeholder through which the page receives the addresses of the nodes that it may query. */
const NODES_PLACEHOLDER = '<meta name="nodes" content="">';

/** Maps each package that the scripts import to the file name under which the browser loads it. */
const PACKAGES: ReadonlyMap<string, string> = new Map([
  ['preact', 'preact.js'],
  ['preact/hooks', 'preact-hooks.js'],
  ['uplot/dist/uPlot.esm.js', 'uplot.js'],
]);
const IMPORTED = /\bfrom\s*(['"])([^'"]+)\1/g;
const FILE_NAME = /^(?:[a-z]+\/)?[a-z][a-z-]*\.js$/;

export const SCRIPT_ROUTE = '/console/*';

export function addConsole(app: FastifyInstance, view: NodeView): void {
  app.get('/', HIDDEN_AND_OPEN, async (_, reply) => {
    reply.header('content-security-policy', securityPolicy(view));
    const nodes = `<meta name="nodes" content="${httpAddresses(view).join(' ')}">`;
    const page = await readFile(PAGE, 'utf8');
    return send(reply, 'text/html', page.split(NODES_PLACEHOLDER).join(nodes));
  });
  app.get('/console/console.css', HIDDEN_AND_OPEN, async (_, reply) => {
    const styles = await Promise.all(STYLES.map((file) => readFile(file, 'utf8')));
    return send(reply, 'text/css', styles.join(''));
  });
  app.get<{ Params: { '*': string } }>(SCRIPT_ROUTE, HIDDEN_AND_OPEN, async (request, reply) => {
    const text = await loadScript(request.params['*']);
    if (text === undefined) throw noSuchPath('GET', request.url);
    return send(reply, 'text/javascript', text);
  });
}

async function loadScript(name: string): Promise<string | undefined> {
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
  return source && asBrowserModule(stripTypes(source));
}

function asBrowserModule(code: string): string {
  return code.replace(IMPORTED, (whole, quote: string, from: string) => {
    const file = PACKAGES.get(from);
    const path = file === undefined ? from.replace(/^(\..*)\.ts$/, '$1.js') : `/console/${file}`;
    return path === from ? whole : `from ${quote}${path}${quote}`;
  });
}

async function send(reply: FastifyReply, type: string, text: string): Promise<FastifyReply> {
  reply.type(`${type}; charset=utf-8`).header('vary', 'accept-encoding');
  if (!reply.request.headers['accept-encoding']?.includes('gzip')) return reply.send(text);
  return reply.header('content-encoding', 'gzip').send(await promisify(gzip)(text));
}

/**
 * Returns a CSP that lets the page run only its own scripts and contact only this cluster's nodes.
 */
function securityPolicy(view: NodeView): string {
  const nodes = httpAddresses(view).filter((address) => !address.startsWith('['));
  if (view.devControlUrl !== undefined) nodes.push(new URL(view.devControlUrl).host);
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

/**
 * Valid address characters. Other addresses are unreachable and could inject markup into the page.
 */
const ADDRESS = /^[\w.:[\]-]+$/;

/**
 * Returns the addresses that serve this console. Former members are excluded, because another
 * server may have taken over their addresses.
 */
export function httpAddresses(view: NodeView): readonly string[] {
  const { members = [] } = view.running()?.cluster.status() ?? {};
  return members
    .filter(({ state, httpAddress }) => state !== 'gone' && ADDRESS.test(httpAddress))
    .map(({ httpAddress }) => httpAddress);
}
