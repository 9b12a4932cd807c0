// Tests reading from running servers during disconnects, replication and slot migration.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { it } from 'node:test';
import { freePorts } from '../../../../../test/support/free-ports.ts';
import { TestAuthority } from '../../../../../test/support/host/test-certificates.ts';
import { requires, toolPath } from '../../../../../test/support/tools.ts';
import {
  fillWithEveryType,
  LIBRARY,
  listStaged,
  startSourceCluster,
  TestSource,
} from '../../../../../test/support/transfer/test-source-server.ts';
import { until } from '../../../../../test/support/until.ts';
import type { TlsTrust } from '../../../client/open-socket.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { readLiveSource } from './redis-source.ts';
import { parseSourceUrl } from './source-url.ts';

/** Reads a live source. `afterFirstKey` runs while the import is paused. */
async function read(url: string, options: { afterFirstKey?: () => void; tls?: TlsTrust } = {}) {
  const content = new SourceContent(({ keys }) => keys === 1 && options.afterFirstKey?.());
  try {
    await readLiveSource(parseSourceUrl(url), content, { tls: options.tls, timeoutMs: 60_000 });
    return { content, listing: listStaged(content.keys) };
  } finally {
    content.keys.close();
  }
}

function runNow({ port }: TestSource, line: string): void {
  execFileSync(toolPath('redis-cli'), ['-e', '-p', String(port), ...line.split(' ')]);
}

it('a URL may have any password, and is never repeated in a message', () => {
  const parse = (text: string) => {
    const { address, login, database, isEncrypted } = parseSourceUrl(text);
    return [address, login.map((word) => word.toString('latin1')), database, isEncrypted];
  };
  assert.deepEqual(parse('redis://my_host'), ['my_host:6379', [], undefined, false]);
  assert.deepEqual(parse('VALKEYS://:a%40%ff@[::1]:1/03'), ['[::1]:1', ['a@\xff'], '3', true]);
  assert.deepEqual(parse('redis://u:5%/?#:@@h:1?db=2'), ['h:1', ['u', '5%/?#:@'], '2', false]);
  for (const wrong of ['redis://u:secret@h/x', 'http://u:secret@h', 'redis://u:secret']) {
    const isClean = (error: Error) =>
      /not a URL/.test(error.message) && !/secret/.test(error.message);
    assert.throws(() => parse(wrong), isClean);
  }
});

it(
  'a server that closes the connection is still read completely',
  requires('redis7', 'redis-cli'),
  async (t) => {
    const source = await TestSource.start('redis7');
    t.after(() => source.stop());
    await source.runAll(['SELECT 2', ...Array.from({ length: 3_000 }, (_, n) => `SET k${n} ${n}`)]);
    const expected = await source.list();
    const afterFirstKey = () => runNow(source, 'CLIENT KILL TYPE normal');
    assert.deepEqual((await read(source.url, { afterFirstKey })).listing, expected);
  },
);

it(
  'keys that the user may not read are reported, the rest is read',
  requires('redis7'),
  async (t) => {
    const source = await TestSource.start('redis7');
    t.after(() => source.stop());
    const rights = '+info +scan +type +strlen +get +pttl +multi +exec';
    await source.runAll(['MSET open 1 secret 2', `ACL SETUSER u on >p/#% ~open ${rights}`]);
    await source.run('FUNCTION', 'LOAD', LIBRARY);
    const { listing, content } = await read(source.url.replace('//', '//u:p/#%@'));
    const denied = 'key that the user of the source may not read';
    assert.deepEqual(listing, { '0:open': '1@0', '0:secret': denied });
    assert.match(content.omissions.lines().join(), /may have functions: 1/);
  },
);

it('the indexes of a source are named, or reported as unknown', requires('redis8'), async (t) => {
  // This build has no search module. TIME also takes no arguments, and returns a list of strings.
  const source = await TestSource.start('redis8', '--rename-command', 'TIME', 'FT._LIST');
  t.after(() => source.stop());
  await source.runAll(['ACL SETUSER u on >p ~* +@read +info +multi +exec']);
  const readNotes = async (url: string) => [...(await read(url)).content.notes].join();
  const indexes = (await read(source.url)).content.indexes.list();
  assert.match(
    JSON.stringify(indexes),
    /^\[({"name":"\d+","obstacle":"FT.INFO has failed[^}]*},?){2}]$/,
  );
  const refused = await readNotes(source.url.replace('//', '//u:p@'));
  assert.match(refused, /may have search indexes, but listing them has failed \(.* no permissions/);
});

it('two databases of Valkey may have indexes of one name', requires('valkey9'), async (t) => {
  const source = await TestSource.start('valkey9', '--rename-command', 'TIME', 'FT._LIST');
  t.after(() => source.stop());
  await source.runAll(['SELECT 1', 'SET key value']);
  const indexes = (await read(source.url)).content.indexes.list();
  assert.deepEqual(
    indexes.map(({ keyspace }) => keyspace),
    ['0', '0', '1', '1'],
  );
});

for (const tool of ['redis7', 'redis8'] as const) {
  it(`collections of ${tool} are read in pages if DUMP is denied`, requires(tool), async (t) => {
    const source = await TestSource.start(tool);
    t.after(() => source.stop());
    await fillWithEveryType(source, tool);
    await source.runAll(['ACL SETUSER u on >p ~* +@all -dump']);
    const { listing, content } = await read(source.url.replace('//', '//u:p@'));
    assert.deepEqual(listing, await source.list());
    assert.match([...content.notes].join(), /read in several steps/);
  });
}

it('a note tells if the messages of producers cannot be read', requires('redis8'), async (t) => {
  const source = await TestSource.start('redis8');
  t.after(() => source.stop());
  const pagedUrl = source.url.replace('//', '//u:p@');
  const hasNote = async (url: string) => /IDMP/.test([...(await read(url)).content.notes].join());
  await source.runAll(['ACL SETUSER u on >p ~* +@all -dump', 'XADD s * f v']);
  assert.equal(await hasNote(pagedUrl), false);
  await source.runAll(['XCFGSET s IDMP-DURATION 9000', 'XADD s IDMP p a * f v']);
  assert.deepEqual([await hasNote(source.url), await hasNote(pagedUrl)], [false, true]);
});

it('a replica is read only while it is synchronized', requires('redis7'), async (t) => {
  const primary = await TestSource.start('redis7', '--repl-diskless-sync-delay', '0');
  const replica = await TestSource.start('redis7');
  t.after(() => Promise.all([primary.stop(), replica.stop()]));
  await primary.runAll(['SET k v', 'CONFIG SET requirepass secret']);
  await replica.run('REPLICAOF', '127.0.0.1', primary.port);
  await assert.rejects(read(replica.url), /is a replica that is not synchronized/);
  await replica.run('CONFIG', 'SET', 'masterauth', 'secret');
  await until('the replica is synchronized', async () => {
    return /master_link_status:up/.test(String(await replica.run('INFO')));
  });
  const { listing, content } = await read(replica.url);
  assert.deepEqual(listing, { '0:k': 'v@0' });
  assert.match([...content.notes].join(), /is a replica of .* may lag/);
});

it('a server may ask for a client certificate', requires('redis7', 'openssl'), async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('source');
  const port = await freePorts(1);
  const files = [
    '--tls-cert-file',
    cert,
    '--tls-key-file',
    key,
    '--tls-ca-cert-file',
    authority.ca,
  ];
  const source = await TestSource.start('redis7', '--tls-port', String(port), ...files);
  t.after(() => source.stop());
  await source.run('SET', 'k', 'v');
  const url = `rediss://127.0.0.1:${port}`;
  const ca = await readFile(authority.ca);
  await assert.rejects(read(url, { tls: { ca } }), { fix: /--source-cert/ });
  const tls = { ca, cert: await readFile(cert), key: await readFile(key) };
  assert.deepEqual((await read(url, { tls })).listing, { '0:k': 'v@0' });
});

it('keys of a migrating slot are all found', requires('redis7', 'redis-cli'), async (t) => {
  const [owner, empty] = await startSourceCluster('redis7', 16_384);
  t.after(() => Promise.all([owner.stop(), empty.stop()]));
  const [ownerId, emptyId] = await Promise.all(
    [owner, empty].map((node) => node.run('CLUSTER', 'MYID')),
  );
  await until('the nodes know each other', async () => {
    return String(await owner.run('CLUSTER', 'NODES')).includes(String(emptyId));
  });
  const slot = await owner.run('CLUSTER', 'KEYSLOT', 'm');
  await owner.runAll(['MSET {m}1 v {m}2 v {m}3 v', 'SET other v']);
  const expected = await owner.list();
  const move = (to: TestSource, keys: string) =>
    `MIGRATE 127.0.0.1 ${to.port}  0 60000 KEYS ${keys}`;

  // The receiving node has no slot yet, so CLUSTER SLOTS does not list it.
  await empty.runAll([`CLUSTER SETSLOT ${slot} IMPORTING ${ownerId}`]);
  await owner.runAll([`CLUSTER SETSLOT ${slot} MIGRATING ${emptyId}`, move(empty, '{m}1')]);
  assert.deepEqual((await read(owner.url)).listing, expected);

  // The slot ends up on the node that is scanned first, before the other node is scanned.
  await owner.runAll([move(empty, '{m}2 {m}3')]);
  for (const node of [empty, owner]) await node.runAll([`CLUSTER SETSLOT ${slot} NODE ${emptyId}`]);
  const afterFirstKey = () => {
    runNow(owner, `CLUSTER SETSLOT ${slot} IMPORTING ${emptyId}`);
    runNow(empty, `CLUSTER SETSLOT ${slot} MIGRATING ${ownerId}`);
    runNow(empty, move(owner, '{m}1 {m}2 {m}3'));
  };
  assert.deepEqual((await read(owner.url, { afterFirstKey })).listing, expected);
});

it('a cluster with unassigned slots may be incomplete', requires('redis7'), async (t) => {
  const flags = ['--cluster-enabled', 'yes', '--cluster-port', String(await freePorts(1))];
  const node = await TestSource.start('redis7', ...flags);
  t.after(() => node.stop());
  await node.run('CLUSTER', 'ADDSLOTSRANGE', 0, 16_382);
  assert.match((await read(node.url)).content.gap ?? '', /slots of its cluster have no owner/);
  await node.run('CLUSTER', 'ADDSLOTS', 16_383);
  assert.equal((await read(node.url)).content.gap, undefined);
});
