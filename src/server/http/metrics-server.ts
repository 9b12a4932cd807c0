// The optional port that serves only /metrics, without TLS or login. It exists for scrapers that
// have no credentials, such as a Prometheus that finds pods by their annotations.

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { messageOf } from '../../base/errors.ts';
import type { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import { listenOn } from '../../base/host/network/listen-error.ts';
import type { Address } from '../../base/ids.ts';
import type { MetricsPage } from '../reports/metrics/metrics-page.ts';
import { AllowedHostNames, checkHost } from './http-app.ts';
import { HttpConnections } from './http-connections.ts';

/** A node has a few scrapers. The longest idle connection gives way to a new connection. */
const LIMITS = { connectionsMax: 64, activeMax: 32, stalledMs: 10_000 };

interface MetricsServerOptions {
  readonly address: Address;
  readonly names: readonly string[];
  readonly budget: ConnectionBudget;
  readonly metricsPage: () => Promise<MetricsPage>;
}

/** Starts the server. Rejects with a listenError(). */
export async function startMetricsServer(options: MetricsServerOptions): Promise<Server> {
  const names = new AllowedHostNames(options.names);
  // Concurrent scrapes share one page, so that anonymous clients cannot queue up work.
  let rendering: Promise<{ type: string; text: string }> | undefined;
  const render = async () => {
    const page = await options.metricsPage();
    return { type: page.contentType, text: await page.text() };
  };
  const respond = async ({ method, url = '', headers }: IncomingMessage, out: ServerResponse) => {
    const hostError = checkHost(headers.host, names);
    if (hostError !== undefined) return send(out, 421, `${hostError.message}\n`);
    const isScrape = (method === 'GET' || method === 'HEAD') && /^\/metrics(\?|$)/.test(url);
    if (!isScrape) return send(out, 404, 'This port serves only GET /metrics.\n');
    rendering ??= render().finally(() => {
      rendering = undefined;
    });
    const { type, text } = await rendering;
    send(out, 200, text, type);
  };
  const server = createServer((request, response) => {
    respond(request, response).catch((error) => send(response, 500, `${messageOf(error)}\n`));
  });
  // Bounds the responses that a client can queue by pipelining.
  server.maxRequestsPerSocket = 16;
  new HttpConnections(server, LIMITS, options.budget);
  await listenOn(server, options.address, { flag: '--metrics-listen' });
  return server;
}

function send(response: ServerResponse, status: number, text: string, type = 'text/plain'): void {
  response
    .writeHead(status, { 'content-type': type, 'x-content-type-options': 'nosniff' })
    .end(text);
}
