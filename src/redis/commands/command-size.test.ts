import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../test/support/server/test-connection.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { findCommand } from '../../server/resp/command-table.ts';
import { checkCommandSize } from './command-size.ts';

const WORD = Buffer.from('1');

function wordsOf(line: string, count: number, word = WORD): Buffer[] {
  return line
    .split(' ')
    .map((each): Buffer => Buffer.from(each))
    .concat(Array<Buffer>(count).fill(word));
}

test('only time-sliced commands accept a million arguments', async () => {
  const client = new TestConnection(new TestStore());
  const names = shown(await client.run('COMMAND LIST FILTERBY PATTERN *')) as string[];
  const million = wordsOf('command', 1_000_000);
  const unlimited = names.filter((name) => {
    const found = findCommand(wordsOf(name.replace('|', ' '), 0));
    return found.kind !== 'command' || checkCommandSize(found.command, million) === undefined;
  });
  deepEqual(unlimited.sort(), ['del', 'exists', 'mget', 'mset', 'touch', 'unlink']);
});

test('one argument beyond the maximum is rejected, and the error gives both numbers', async () => {
  const client = new TestConnection(new TestStore());
  const reply = await client.runWords(wordsOf('COMMAND INFO', 999));
  equal((reply as readonly unknown[]).length, 999);
  const refused = String(shown(await client.runWords(wordsOf('COMMAND INFO', 1_000))));
  match(refused, /^-ERR this COMMAND INFO has 1001 arguments; the maximum is 1000 .*TOO_LARGE\]$/);
});

test('names and options are limited in bytes, but client data is not', async () => {
  const client = new TestConnection(new TestStore());
  const large = Buffer.alloc(2_000_000, 'a');
  for (const line of ['SELECT', 'KEYS', 'ACL SETUSER', 'FUNCTION LOAD', 'CONFIG GET']) {
    match(String(shown(await client.runWords(wordsOf(line, 1, large)))), /the maximum is 1048576/);
  }
  equal(await client.runWords(wordsOf('ECHO', 1, large)), large);
  equal(await client.runWords(wordsOf('PUBLISH channel', 1, large)), 0);
});

test('the limits also apply after MULTI and in scripts', async (t) => {
  const client = new TestConnection(new TestStore());
  t.after(() => client.server.scripts.close());
  const script =
    "local t = {} for i = 1, 1000 do t[i] = 'get' end redis.call('INFO', 1, unpack(t))";
  match(String(shown(await client.run(`EVAL "${script}" 0`))), /INFO has 1001 arguments/);
  await client.run('MULTI');
  await client.runWords(wordsOf('INFO', 1_001));
  match(String(shown(await client.run('EXEC'))), /^-EXECABORT/);
});

test('every command with a pattern rejects a pattern that is too slow to match', async () => {
  const client = new TestConnection(new TestStore());
  const pattern = Buffer.from(`*${'a'.repeat(8_000)}b*`);
  for (const line of [
    ...['KEYS', 'SCAN 0 MATCH', 'KV.SCAN 0 MATCH', 'PSUBSCRIBE', 'PUBSUB CHANNELS'],
    ...['CONFIG GET', 'COMMAND LIST FILTERBY PATTERN', 'FUNCTION LIST LIBRARYNAME'],
  ]) {
    match(String(shown(await client.runWords(wordsOf(line, 1, pattern)))), /two stars/, line);
  }
});

test('the prefixes of a client are limited across commands', async (t) => {
  const client = new TestConnection(new TestStore());
  t.after(() => client.server.tracking.stop(client.session));
  const prefixes = Array.from({ length: 1_000 }, (_, index) => `PREFIX ${index}:`).join(' ');
  equal(shown(await client.run(`CLIENT TRACKING ON BCAST ${prefixes}`)), '+OK');
  match(String(shown(await client.run('CLIENT TRACKING ON BCAST PREFIX a'))), /1000 prefixes/);
});

test('ACL SETUSER hashes a limited number of passwords', async () => {
  const client = new TestConnection(new TestStore());
  const reply = await client.runWords(wordsOf('ACL SETUSER u', 101, Buffer.from('>secret')));
  match(String(shown(reply)), /more than 100 passwords/);
});

test('client names are limited in length, whichever command sets them', async () => {
  const client = new TestConnection(new TestStore());
  for (const line of ['CLIENT SETNAME', 'CLIENT SETINFO LIB-NAME', 'HELLO 2 SETNAME']) {
    const reply = await client.runWords(wordsOf(line, 1, Buffer.alloc(1_025, 'a')));
    match(String(shown(reply)), /the name has 1025 bytes; the maximum is 1024/, line);
  }
});

test('a long list of channels is returned completely', async () => {
  const client = new TestConnection(new TestStore());
  const names = Array.from({ length: 20_001 }, (_, index) => `channel:${index}`);
  const subscriber = { listening: undefined, push: () => undefined };
  for (const name of names) client.server.channels.join(subscriber, 'channels', Buffer.from(name));
  deepEqual(shown(await client.run('PUBSUB CHANNELS')), names);
  deepEqual(shown(await client.run('PUBSUB CHANNELS *:20000')), names.slice(-1));
});
