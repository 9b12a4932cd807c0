// The HTTP server through which the command line and the console send requests to `kvorum dev`. It
// is separate from the nodes, so it also responds while all of them are killed or paused.
//
// It listens on a free loopback port, and its URL contains a secret. The command line reads the URL
// from a private file, and a node tells it to administrators in the console. A foreign web page
// can read neither source, and its origin is refused as well.

import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { DevResponse } from '../../../server/api/dev.ts';

const URL_FILE = 'control-url';
const BODY_BYTES_MAX = 4_096;
const STATUSES: Readonly<Record<string, number>> = { BAD_OPTION: 400, NOT_PERMITTED: 403 };

interface ControlledCluster {
  /** Returns the HTTP addresses of the nodes, whose consoles may send requests. */
  listConsoles(): readonly string[];
  perform(request: unknown): Promise<DevResponse>;
}

export interface ControlServer {
  readonly url: string;
  close(): void;
}

export async function startControlServer(
  directory: string,
  cluster: ControlledCluster,
): Promise<ControlServer> {
  const path = `/${randomBytes(16).toString('hex')}`;
  const server = createServer(async (request, response) => {
    response.setHeader('content-type', 'application/json');
    try {
      authorize(request, path, cluster.listConsoles());
      const { origin } = request.headers;
      if (origin !== undefined) response.setHeader('access-control-allow-origin', origin);
      response.end(JSON.stringify(await cluster.perform(await readBody(request))));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      const { code, message, fix } = error;
      response.writeHead(STATUSES[code] ?? 503).end(JSON.stringify({ code, message, fix }));
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`;
  const file = join(directory, URL_FILE);
  try {
    rmSync(file, { force: true });
    writeFileSync(file, url, { mode: 0o600, flag: 'wx' });
  } catch (error) {
    server.close();
    const fix = 'Give a directory that you may read and write with --data.';
    throw new KvorumError('IO_ERROR', `cannot write to ${directory}`, fix, error);
  }
  return {
    url,
    close() {
      rmSync(file, { force: true });
      server.close().closeAllConnections();
    },
  };
}

/** Returns the URL of the `kvorum dev` that has this data directory. Throws UNREACHABLE. */
export function readControlUrl(directory: string): URL {
  try {
    return new URL(readFileSync(join(directory, URL_FILE), 'utf8'));
  } catch (error) {
    throw notRunningError(directory, error);
  }
}

export function notRunningError(directory: string, cause: unknown): KvorumError {
  const why = `no kvorum dev is running with its data in ${directory}`;
  const fix = 'Run this command in the same directory as kvorum dev, with the same --data.';
  return new KvorumError('UNREACHABLE', why, fix, cause);
}

function authorize(request: IncomingMessage, path: string, consoles: readonly string[]): void {
  const given = Buffer.from(request.url ?? '');
  const hasSecret = given.length === path.length && timingSafeEqual(given, Buffer.from(path));
  const origin = request.headers.origin?.replace('//localhost:', '//127.0.0.1:');
  const isForeign = origin !== undefined && !consoles.some((each) => origin === `http://${each}`);
  if (hasSecret && !isForeign) return;
  const why = 'this port serves only the command line and the console of its cluster';
  throw new KvorumError('NOT_PERMITTED', why, 'See kvorum dev --help.');
}

async function readBody(request: IncomingMessage): Promise<unknown> {
  const fix = `Send a POST with a Content-Length and at most ${BODY_BYTES_MAX} bytes of JSON.`;
  const isSmall = Number(request.headers['content-length']) <= BODY_BYTES_MAX;
  if (request.method !== 'POST' || !isSmall) throw badOption('the request is malformed', fix);
  return await json(request).catch((error) => {
    throw badOption('the body is not JSON', fix, error);
  });
}
