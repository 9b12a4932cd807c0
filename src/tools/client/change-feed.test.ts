// Tests pages that break off at chosen places, which a real node does not do on request.

import { deepEqual, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import * as fc from 'fast-check';
import { splitPage } from './change-feed.ts';
import { type ChangesOptions, connect } from './kvorum-client.ts';
import { ReplyParser } from './reply-parser.ts';

const RESET = '{"keyspace":"default","reset":"swap"}\n';
const KEY = '{"keyspace":"default","key":"{\\"cursor\\":","value":"ü"}\n';
const cursorLine = (cursor: number) => `{"cursor":"${cursor}","caughtUp":true}\n`;

/** Connects to a server that answers OK to every command, and serves `pages` after KV.HTTP. */
async function serve(t: TestContext, pages: string[]) {
  const starts: unknown[] = [];
  const http = createHttpServer(async (request, response) => {
    const { cursor, from } = (await json(request)) as ChangesOptions;
    starts.push(cursor ?? from);
    if (pages.length > 0) response.end(pages.shift());
  });
  const server = createServer((socket) => {
    const parser = new ReplyParser((command) => {
      socket.write('+OK\r\n');
      if (String(command) === 'KV.HTTP') http.emit('connection', socket.removeAllListeners('data'));
    });
    socket.on('data', (chunk: Buffer) => parser.push(chunk)).on('error', () => undefined);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const nodes = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  const kv = await connect({ nodes, timeoutMs: 60_000 });
  t.after(() => kv.close().then(() => server.close()));
  return { kv, http, starts };
}

test('a broken page is repeated, but never with a cursor from before a reset', async (t) => {
  const { kv, starts } = await serve(t, [cursorLine(1), `${KEY}{"keysp`, RESET, cursorLine(2)]);
  const changes = kv.changes('a', { from: 'now', untilCaughtUp: true });
  const kinds = await Array.fromAsync(changes, ({ kind }) => kind);
  deepEqual(kinds, ['cursor', 'string', 'reset', 'cursor']);
  deepEqual(starts, ['now', '1', '1', 'copy']);
});

test('a waiting feed ends with its signal, and with the client', async (t) => {
  const { kv, http } = await serve(t, []);
  const stopping = new AbortController();
  http.once('request', () => stopping.abort(new Error('enough')));
  await rejects(kv.changes('a', { signal: stopping.signal }).next(), /enough/);
  http.once('request', () => void kv.close());
  await rejects(kv.changes('a').next(), { code: 'CLOSED' });
});

test('a page gives the same lines wherever it is cut into chunks', async () => {
  const page = `${RESET}${KEY}${KEY}${cursorLine(1)}`;
  const property = fc.property(fc.array(fc.nat(page.length)), async (offsets) => {
    const cuts = [0, ...offsets.sort((a, b) => a - b)];
    const chunks = cuts.map((cut, index) => page.slice(cut, cuts[index + 1]));
    const parts = await Array.fromAsync(splitPage(Readable.from(chunks)));
    const lines = parts.flatMap((part) => {
      return part.kind === 'cursor'
        ? part.cursor
        : part.lines.map((line) => `${part.kind} ${line}\n`);
    });
    deepEqual(lines, [`reset ${RESET}`, `keys ${KEY}`, `keys ${KEY}`, '1']);
  });
  await fc.assert(property);
});
