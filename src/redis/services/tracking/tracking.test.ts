import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { testAccess } from '../../../../test/support/server/test-access.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { nodeRandom } from '../../../base/host/node-random.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { ServerLink } from '../../../cluster/node/server-link.ts';
import type { CopyChange } from '../../../dynamo/replication/replica/copy-observers.ts';
import { newSession } from '../../sessions/session.ts';
import { WAITING_CHANGES_MAX } from './broadcast-batches.ts';
import { Tracking } from './tracking.ts';

const keyspace = 0 as KeyspaceNumber;
const account = testAccess({ clock: nodeClock() }).initialAccount;
const sessionOptions = { account, remoteAddress: '', localAddress: '', connectedAtMs: 0 };
const TRACKER = {
  ...{ redirect: 0, choice: undefined, isNoLoop: false, caching: undefined },
  ...{ isBroken: false, hasNothing: false, known: new Map() },
};

/** A server link through which the test injects changes. */
class TestLink extends ServerLink {
  changed: ((change: CopyChange | undefined) => void) | undefined;

  override watchChanges(onChange: TestLink['changed']): void {
    this.changed = onChange;
  }
}

test('disconnected clients are removed from a key that others keep reading', async () => {
  const clock = nodeClock();
  const tracking = new Tracking(
    { servers: new TestLink(), keyspaces: [] },
    { clock, random: nodeRandom() },
  );
  const key = Buffer.from('settings');
  const sessions = Array.from({ length: 100 }, (_, id) => newSession({ ...sessionOptions, id }));
  for (const session of sessions) {
    await tracking.start(session, { ...TRACKER, prefixes: undefined });
    tracking.beforeRead(session, keyspace, key);
    if (session.id > 0) tracking.stop(session);
  }
  tracking.news.stop();
  ok(tracking.sizes().items <= 4);
});

test('a BCAST client is notified every time that changes may have been missed', async () => {
  const clock = nodeClock();
  const link = new TestLink();
  const tracking = new Tracking({ servers: link, keyspaces: [] }, { clock, random: nodeRandom() });
  const received: string[] = [];
  for (const [id, prefixes] of [undefined, ['']].entries()) {
    const session = newSession({ ...sessionOptions, id });
    session.protocol = 3;
    session.push = (message) => received.push(`${id} ${message.join(' ')}`);
    await tracking.start(session, { ...TRACKER, prefixes, known: new Map() });
  }
  link.changed?.(undefined);
  // The second client may have read keys through other connections in between.
  link.changed?.(undefined);
  tracking.news.stop();
  deepEqual(received, ['0 invalidate ', '1 invalidate ', '1 invalidate ']);
});

test('beyond the key limit, the keys that were read first are invalidated', async () => {
  const tracking = new Tracking(
    { servers: new TestLink(), keyspaces: [] },
    { clock: nodeClock(), random: nodeRandom() },
  );
  tracking.keysMax = 1_000;
  const session = newSession({ ...sessionOptions, id: 1 });
  session.protocol = 3;
  const received: string[] = [];
  session.push = (message) => received.push(String(message[1]));
  await tracking.start(session, { ...TRACKER, prefixes: undefined, known: new Map() });
  for (let n = 0; n < 3_000; n++) tracking.beforeRead(session, keyspace, Buffer.from(`key ${n}`));
  tracking.news.stop();
  ok(received.length >= 2_000 && received.length <= 2_010);
  deepEqual(
    received,
    received.map((_, n) => `key ${n}`),
  );
});

test('long keys fill the table by their bytes, and the oldest are invalidated', async () => {
  const link = new TestLink();
  const host = { clock: nodeClock(), random: nodeRandom() };
  const tracking = new Tracking({ servers: link, keyspaces: [] }, host);
  tracking.bytesMax = 100_000;
  const session = newSession({ ...sessionOptions, id: 1 });
  const invalidated: unknown[] = [];
  session.protocol = 3;
  session.push = ([, names]) => invalidated.push(...(names as Buffer[]));
  await tracking.start(session, { ...TRACKER, prefixes: undefined, known: new Map() });
  const keys = Array.from({ length: 30 }, (_, index) => Buffer.alloc(10_000, index));
  for (const key of [...keys, ...keys.slice(21)]) tracking.beforeRead(session, keyspace, key);
  deepEqual(invalidated, keys.slice(0, 21));
  // Keys that have changed leave the table, and their memory is free again.
  for (const key of keys.slice(21)) link.changed?.({ keyspace, key, actor: 1, counter: 1 });
  for (const key of keys.slice(0, 9)) tracking.beforeRead(session, keyspace, key);
  tracking.news.stop();
  deepEqual(invalidated, keys);
});

/** Returns a BCAST client whose commands do not finish until the test calls `finish`. */
async function startBusyClient() {
  const link = new TestLink();
  const [tickEnds, waiting] = [[] as (() => void)[], [] as (() => void)[]];
  const clock = { ...nodeClock(), atTickEnd: (run: () => void) => void tickEnds.push(run) };
  const tracking = new Tracking({ servers: link, keyspaces: [] }, { clock, random: nodeRandom() });
  const session = newSession({ ...sessionOptions, id: 1 });
  const received: string[] = [];
  session.protocol = 3;
  session.afterReplies = (run) => waiting.push(run);
  session.push = ([, names]) => received.push(String(names));
  await tracking.start(session, { ...TRACKER, prefixes: [''], known: new Map() });
  const { changed } = link;
  const change = (key: string) => {
    changed?.({ keyspace, key: Buffer.from(key), actor: 1, counter: 1 });
    for (const run of tickEnds.splice(0)) run();
  };
  const finish = () => {
    for (const run of waiting.splice(0)) run();
    return received.splice(0);
  };
  return { change, finish, session, stop: () => tracking.news.stop() };
}

test('BCAST changes join a waiting message until the next command of the client', async (t) => {
  const { change, finish, session, stop } = await startBusyClient();
  t.after(stop);
  for (const key of 'ab') change(key);
  session.commandCount += 1;
  change('c');
  deepEqual(finish(), ['a,b', 'c']);
});

test('a BCAST client for which too many changes wait is told to drop its cache', async (t) => {
  const { change, finish, stop } = await startBusyClient();
  t.after(stop);
  for (let count = 0; count <= WAITING_CHANGES_MAX; count++) change('a');
  deepEqual(finish(), ['null']);
  change('b');
  deepEqual(finish(), ['b']);
});

test('a client learns that its redirection is broken as soon as the target has quit', async () => {
  const link = new TestLink();
  const target = { ...newSession({ ...sessionOptions, id: 2 }), isQuitting: true };
  const host = { clock: nodeClock(), random: nodeRandom() };
  const tracking = new Tracking({ servers: link, keyspaces: [] }, host, () => target);
  const session = newSession({ ...sessionOptions, id: 1 });
  const received: string[] = [];
  session.protocol = 3;
  session.push = (message) => received.push(message.join(' '));
  await tracking.start(session, { ...TRACKER, redirect: 2, prefixes: undefined, known: new Map() });
  const key = Buffer.from('a');
  tracking.beforeRead(session, keyspace, key);
  link.changed?.({ keyspace, key, actor: 1, counter: 1 });
  tracking.news.stop();
  deepEqual(received, ['tracking-redir-broken 2']);
});

test('a lower key limit takes effect at once, and the sizes follow the table', async () => {
  const link = new TestLink();
  const host = { clock: nodeClock(), random: nodeRandom() };
  const tracking = new Tracking({ servers: link, keyspaces: [] }, host);
  const received: string[] = [];
  for (const id of [1, 2]) {
    const session = newSession({ ...sessionOptions, id });
    session.protocol = 3;
    session.push = ([, names]) => received.push(`${id} ${names}`);
    await tracking.start(session, { ...TRACKER, prefixes: undefined, known: new Map() });
    for (const key of 'abbc') tracking.beforeRead(session, keyspace, Buffer.from(key));
    if (id === 1) continue;
    // This client switches to BCAST, for other keys.
    tracking.stop(session);
    await tracking.start(session, { ...TRACKER, prefixes: ['x'], known: new Map() });
  }
  deepEqual(tracking.sizes(), { keys: 3, items: 6, prefixes: 1 });
  link.changed?.({ keyspace, key: Buffer.from('b'), actor: 1, counter: 1 });
  deepEqual(received.splice(0), ['1 b']);
  tracking.keysMax = 1;
  tracking.news.stop();
  ok(received.includes('1 a') && !received.includes('1 c'));
  deepEqual(tracking.sizes(), { keys: 1, items: 2, prefixes: 1 });
});
