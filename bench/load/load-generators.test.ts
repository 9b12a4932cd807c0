import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { type TestContext, test } from 'node:test';
import { ReplyParser } from '../../src/tools/client/reply-parser.ts';
import { writeAll } from '../workloads/records.ts';
import { runClosedLoop } from './closed-loop.ts';
import { LoadFigures } from './load-figures.ts';
import { runOpenLoop } from './open-loop.ts';
import { command, expectOk, type Request, take } from './request.ts';

const SET: Request = { text: command('SET', 'k', 'v'), isWrite: true, verify: expectOk };
const LOAD = { connections: 2, pipeline: 2 };

/** Starts a scripted server. It closes the connection if `replyTo` returns undefined. */
async function serve(t: TestContext, replyTo: (words: string) => string | undefined) {
  const server = createServer({ noDelay: true }, (socket) => {
    const parser = new ReplyParser((words) => {
      const reply = replyTo(String(words));
      if (reply === undefined) socket.destroy();
      else if (reply !== '') socket.write(`${reply}\r\n`);
    });
    socket.on('data', (chunk: Buffer) => parser.push(chunk));
    // Ignore socket errors, because the load generator closes connections abruptly.
    socket.on('error', () => undefined);
  });
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { ports: [(server.address() as AddressInfo).port] };
}

test('only correct replies count as work', async (t) => {
  const replies = ['+OK', '-ERR full', '-TRYAGAIN later', '+QUEUED', '+OK', '+OK'];
  const endpoint = await serve(t, () => replies.pop());
  const { figures } = await runClosedLoop(
    endpoint,
    take(6, () => SET),
    LOAD,
  );
  const { done, errors, shed, wrong, lastError } = figures;
  deepEqual([done, errors, shed, wrong, lastError], [3, 1, 1, 1, 'ERR full']);
  match(figures.lastWrongReply, /QUEUED/);
});

test('every connection sends a batch, however short the load is', async (t) => {
  const endpoint = await serve(t, () => '+OK');
  const { figures } = await runClosedLoop(endpoint, () => SET, { ...LOAD, seconds: 0 });
  equal(figures.done, LOAD.connections * LOAD.pipeline);
});

test('WAIT follows each batch with a write, and writes count only if it succeeds', async (t) => {
  const waitReplies = [':1', ':0', ':2'];
  const { ports } = await serve(t, (words) => (words === 'WAIT,1,0' ? waitReplies.pop() : '+OK'));
  const endpoint = { ports, waitsForReplica: true };
  const { figures } = await runClosedLoop(
    endpoint,
    take(6, () => SET),
    LOAD,
  );
  deepEqual([figures.done, figures.wrong, waitReplies], [4, 2, []]);
  const reads = take(6, () => ({ ...SET, isWrite: false }));
  equal((await runClosedLoop(endpoint, reads, LOAD)).figures.done, 6);
});

test('an operation of several requests and commands counts once', async (t) => {
  let commands = 0;
  const endpoint = await serve(t, () => (++commands === 2 ? '-ERR refused' : '+OK'));
  const first = { text: SET.text.repeat(3), commandCount: 3, isWrite: true, verify: () => SET };
  const { figures } = await runClosedLoop(
    endpoint,
    take(5, () => first),
    LOAD,
  );
  deepEqual([figures.done, figures.errors, commands], [4, 1, 5 * 3 + 4]);
});

test('a bulk write retries failed writes, and a closed connection ends the load', async (t) => {
  const seen: string[] = [];
  const endpoint = await serve(t, (words) => (seen.push(words) <= 3 ? '-TRYAGAIN' : '+OK'));
  const write = (id: number) => ({ ...SET, text: command('SET', `${id}`, 'v') });
  await writeAll(endpoint, { count: 10, write, ...LOAD });
  deepEqual([seen.length, new Set(seen.slice(3)).size], [13, 10]);
  await rejects(
    runClosedLoop(await serve(t, () => undefined), () => SET, LOAD),
    /closed/,
  );
});

test('an open loop keeps its schedule when the server does not reply', async (t) => {
  const figures = new LoadFigures();
  const offsets: number[] = [];
  const figuresFor = (_: Request, offsetMs: number) => {
    offsets.push(offsetMs);
    return figures;
  };
  const schedule = { connections: 2, perSecond: 100, seconds: 0.04, tickMs: 1, drainMs: 0 };
  await runOpenLoop(await serve(t, () => ''), () => SET, { ...schedule, figuresFor });
  deepEqual([offsets, figures.done, figures.unanswered], [[0, 10, 20, 30], 0, 4]);
  ok(Number.isNaN(figures.quantileMs(0.99)));
});
