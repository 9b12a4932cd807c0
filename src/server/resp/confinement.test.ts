// Tests that a user with the rule `db=1` can neither use nor observe keyspace 0.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { ServerLink } from '../../cluster/node/server-link.ts';
import type { CopyChange } from '../../dynamo/replication/replica/copy-observers.ts';
import { findDenial } from '../../redis/commands/permissions.ts';
import { clientCall } from '../../redis/routing/client-keys.ts';
import { Tracking } from '../../redis/services/tracking/tracking.ts';
import { COMMANDS } from './command-table.ts';

const RULES = ['on', 'nopass', '~*', '&*', '+@all', 'db=1'];

async function logIn(): Promise<TestConnection> {
  const connection = new TestConnection(new NodeStore());
  await connection.run('SET hidden treasure');
  await connection.access.setUser('tenant', RULES);
  equal(shown(await connection.run('AUTH tenant x')), '+OK');
  return connection;
}

test('every command that reads or writes keys is denied in another keyspace', async () => {
  const { server, session, store } = await logIn();
  const commands = COMMANDS.flatMap((command) => [command, ...(command.subcommands ?? [])]);
  const allowed = commands.filter((command) => {
    const { name, categories, arity } = command;
    if (!categories.some((each) => ['@read', '@write', '@keyspace'].includes(each))) return false;
    const args = Array.from({ length: Math.abs(arity) }, () => Buffer.from('0'));
    const denial = findDenial(
      session.account.rights,
      clientCall({ command, args, server, session, store }),
    );
    return denial === undefined && !/^function\||\|help$/.test(name);
  });
  ok(commands.length > 200);
  deepEqual(
    allowed.map(({ name }) => name),
    ['lolwut', 'kv.keyspaces'],
  );
});

test('no command leads from the own keyspace into another', async () => {
  const connection = await logIn();
  const run = async (line: string) => JSON.stringify(shown(await connection.run(line)));
  equal(await run('SELECT 1'), '"+OK"');
  equal(await run('SET own 1'), '"+OK"');
  for (const line of [
    ...['SELECT 0', 'SELECT default', 'MOVE own 0', 'COPY own db REPLACE DB 0', 'FLUSHALL'],
    ...['MONITOR', 'SLOWLOG GET', 'DEBUG DIGEST'],
    ...['SUBSCRIBE __keyevent@0__:set', 'PUBLISH __keyspace@0__:hidden del'],
  ]) {
    match(await run(line), /^"-NOPERM/, line);
  }
  for (const call of ["'select', 0", "'move', 'own', 0", "'copy', 'own', 'x', 'db', 0"]) {
    match(await run(`EVAL "redis.call(${call}) return 1" 0`), /^"-ERR/, call);
  }
  doesNotMatch(await run('SCAN 0 COUNT 100000'), /hidden/);
  doesNotMatch(await run('KV.KEYSPACES'), /default/);
});

/** A server link through which the test injects changes. */
class TestLink extends ServerLink {
  changed: ((change: CopyChange | undefined) => void) | undefined;

  override watchChanges(onChange: TestLink['changed']): void {
    this.changed = onChange;
  }
}

test('events and invalidations name no key of another keyspace', { timeout: 60_000 }, async (t) => {
  const { session, server } = await logIn();
  const received: string[] = [];
  const invalidated = Promise.withResolvers<void>();
  session.protocol = 3;
  session.push = (message) => {
    received.push(message.join(' '));
    if (received.includes('invalidate visible')) invalidated.resolve();
  };
  server.channels.join(session, 'patterns', Buffer.from('*'));
  server.events.classes = 'EA';
  const link = new TestLink();
  const tracking = new Tracking({ servers: link, keyspaces: [] }, server);
  t.after(() => tracking.stop(session));
  await tracking.start(session, {
    ...{ redirect: 0, choice: undefined, isNoLoop: false, caching: undefined },
    ...{ isBroken: false, hasNothing: false, known: new Map(), prefixes: [''] },
  });
  for (const [number, name] of ['hidden', 'visible'].entries()) {
    const [keyspace, key] = [number as KeyspaceNumber, Buffer.from(name)];
    server.events.publish('set', keyspace, key);
    link.changed?.({ keyspace, key, actor: 1, counter: 1 } as CopyChange);
  }
  await invalidated.promise;
  deepEqual(received, ['pmessage * __keyevent@1__:set visible', 'invalidate visible']);
});
