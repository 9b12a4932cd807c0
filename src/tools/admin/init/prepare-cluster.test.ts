import {
  deepEqual,
  doesNotMatch,
  equal,
  match,
  notEqual,
  ok,
  rejects,
  throws,
} from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import {
  appendFileSync,
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openSecurity } from '../../../base/host/network/security.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { isWildcard } from '../../../base/ids.ts';
import { readNodeConfig } from '../../config/node-config.ts';
import { ClusterDirectory } from './cluster-directory.ts';
import { formatHost, listWarnings, parseHosts } from './host-list.ts';
import { nameService } from './node-files.ts';
import { addNodes, createCluster, renewCertificates } from './prepare-cluster.ts';

const HOSTS = '192.0.2.1,192.0.2.2,192.0.2.3';

function setUp(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-init-'));
  t.after(() => rmSync(root, { recursive: true }));
  const out = join(root, 'my cluster');
  return { root, out, options: { out, days: 365 } };
}

function readTree(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort();
  const files = names.filter((name) => statSync(join(folder, name)).isFile());
  return Object.fromEntries(files.map((name) => [name, readFileSync(join(folder, name), 'utf8')]));
}

/** Reads a folder as a starting node does, and checks that its certificate suits its address. */
async function readFolder(...folder: readonly string[]) {
  const config = await readNodeConfig({ config: join(...folder, 'kvorum.toml') }, {});
  const security = await openSecurity(config.security, { clock: nodeClock(), log: silentLog });
  security.close();
  deepEqual(security.warnings(), []);
  return config;
}

function markGone(out: string, ...names: readonly string[]): void {
  const path = join(out, 'inventory.toml');
  const text = readFileSync(path, 'utf8');
  writeFileSync(path, text.replace(/^gone = .*/m, `gone = ${JSON.stringify(names)}`));
}

const parse = (value: string) => parseHosts({ value, from: '--hosts' });

test('each spelling of a host has one result', () => {
  const typed = 'DB.Example., 2001:DB8:0::1 [::1]:7002@east,\nshop=bücher.example@a/b,[::2],db_6,';
  deepEqual(parse(typed).map(formatHost), [
    'n1=db.example:7001',
    'n2=[2001:db8::1]:7001',
    'n3=[::1]:7002@east',
    'shop=xn--bcher-kva.example:7001@a/b',
    'n5=[::2]:7001',
    'n6=db_6:7001',
  ]);
});

test('hosts that cannot form a cluster are refused before anything is written', async (t) => {
  const { root, options } = setUp(t);
  const cases: readonly [RegExp, ...string[]][] = [
    [/names no host/, '', ','],
    [/given twice/, 'a,A.', '::1,[0::1]:7001', 'localhost,127.0.0.1', 'a,a:8001', 'x=a,X=b'],
    [/is not a host/, 'redis://a', '192.0.2.0/24', '192.0.2.1-3', '192.0.2.256', 'a:', 'a@'],
    [/is not a host/, 'fe80::1%eth0', 'a:70000'],
    [/is not an address/, '192.0.2', '192.0.2.010', '7001', 'a;b', '$(a)', '-a'],
    [/as a login/, 'root@192.0.2.1', 'root@db1.example,root@db2.example'],
    [
      /as a login/,
      'root@db1',
      'x=ubuntu@db1/r1',
      'ann@db1,ann@db2',
      'ann.lee@192.0.2.1',
      'ann@[::1]',
    ],
    [/nobody can connect/, '0.0.0.0', '::'],
    [/port/, 'a:0', 'a:65000'],
    [/name of a/, '..=a', 'password=a'],
    [/has no (data center|rack)/, 'a,b,c@east', 'a@east/r1,b@east'],
  ];
  for (const [message, ...lists] of cases) {
    for (const hosts of lists) {
      await rejects(createCluster(hosts, options), { code: 'BAD_OPTION', message }, hosts);
    }
  }
  deepEqual(readdirSync(root), []);
});

test('a cluster that cannot lose a server, or cannot reach a node, gets a warning', () => {
  deepEqual(listWarnings(parse(HOSTS)), []);
  match(listWarnings(parse('127.0.0.1,127.0.0.2,::1')).join(), /has one server/);
  match(listWarnings(parse('a,b,b:7002')).join(), /has two servers/);
  match(listWarnings(parse('a,b,localhost')).join(), /cannot reach n3/);
});

test('secrets are private, and the key of the authority is in no other file', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  const { 'ca.key': key = '', ...files } = readTree(out);
  for (const name of ['.', 'n1', 'ca.key', ...Object.keys(files)]) {
    if (!/ca\.pem|\.service|\.cfg/.test(name))
      equal(statSync(join(out, name)).mode & 0o077, 0, name);
  }
  ok(Object.values(files).every((text) => !text.includes(key)));
  notEqual(files.password, files['cluster.secret']);
});

test('the folders describe one cluster, with its locations and names', async (t) => {
  const { out, options } = setUp(t);
  const hosts = 'a.example@east/r1,2001:db8::2@east/r2,192.0.2.3@west/r1,192.0.2.3:7002@west/r1';
  await createCluster(hosts, { ...options, names: 'all.example' });
  const first = await readFolder(out, 'n1');
  for (const name of ['n2', 'n3', 'n4']) {
    deepEqual((await readFolder(out, name)).topology, first.topology);
  }
  deepEqual(
    first.topology.members.map(({ dataCenter, rack, host }) => `${dataCenter} ${rack} ${host}`),
    ['east r1 n1', 'east r2 n2', 'west r1 n3', 'west r1 n3'],
  );
  ok([first.clientBind, first.httpBind, first.peerBind].every(isWildcard));
  deepEqual([first.gossip, first.httpNames], ['wan', ['all.example']]);
  await renewCertificates(options);
  const files = readTree(out);
  ok(new X509Certificate(files['n2/node.pem'] ?? '').checkHost('all.example'));
  match(files['n3/kvorum.service'] ?? '', /--data \/var\/lib\/kvorum\n/);
  match(files['n4/kvorum.service'] ?? '', /--data \/var\/lib\/kvorum-n4\n/);
  match(files['n4/kvorum.service'] ?? '', /^Type=notify$.*^SyslogIdentifier=kvorum-n4$/ms);
});

test('only the settings of a file with paths-relative-to follow that file', async (t) => {
  const { root, out, options } = setUp(t);
  await createCluster(HOSTS, options);
  renameSync(join(out, 'n1'), join(root, 'moved'));
  equal((await readFolder(root, 'moved')).dataDirectory, join(root, 'moved/data'));
  const config = join(root, 'moved/kvorum.toml');
  equal((await readNodeConfig({ config, data: 'here' }, {})).dataDirectory, 'here');
  writeFileSync(config, readFileSync(config, 'utf8').replace(/^paths-relative-to.*/m, ''));
  const { dataDirectory, users } = await readNodeConfig({ config }, {});
  deepEqual([dataDirectory, users.passwordFile], ['data', 'password']);
});

test('a complete or half-written directory is never overwritten', async (t) => {
  const { out, options } = setUp(t);
  mkdirSync(out);
  writeFileSync(join(out, 'notes'), 'mine');
  await createCluster(HOSTS, options);
  const { 'inventory.toml': _, ...before } = readTree(out);
  await rejects(createCluster(HOSTS, options), /already has a cluster/);
  rmSync(join(out, 'inventory.toml'));
  await rejects(createCluster(HOSTS, options), /already has admin\.env, ca\.key/);
  await rejects(addNodes('a', options), /no readable inventory/);
  await rejects(renewCertificates(options), /no readable inventory/);
  await rejects(createCluster(HOSTS, { ...options, out: join(out, 'notes') }), {
    code: 'IO_ERROR',
  });
  deepEqual(readTree(out), { ...before, notes: 'mine' });
});

test('a failed write leaves nothing behind', (t) => {
  const { root } = setUp(t);
  const entries = { password: 'a', n1: { password: 'a', 'missing/file': 'b' } };
  throws(
    () => new ClusterDirectory(root).create(entries, { nodes: [], gone: [], names: [] }),
    /ENOENT/,
  );
  deepEqual(readdirSync(root), []);
});

test('further nodes join, inherit settings, and are never prepared twice', async (t) => {
  const { out, options } = setUp(t);
  await createCluster('a.example', options);
  appendFileSync(join(out, 'n1/kvorum.toml'), '[[keyspaces]]\nnumber = 20\nname = "carts"\n');
  await addNodes('192.0.2.2', options);
  const second = await readFolder(out, 'n2');
  deepEqual([second.join, second.peerBind], [['a.example:7001'], '192.0.2.2:9001']);
  ok(second.topology.keyspaces.some(({ name }) => name === 'carts'));
  const before = readTree(out);
  await rejects(addNodes('192.0.2.2:7001', options), /already prepared, as n2/);
  await new ClusterDirectory(out).change('existing', () => {
    return rejects(addNodes('b', options), /another kvorum init/);
  });
  deepEqual(readTree(out), before);

  for (const name of ['n1', 'n2']) rmSync(join(out, name), { recursive: true });
  match((await addNodes('c.example@dc1/r3', options)).warnings.join(), /no member has a kvorum/);
  const { member, peerBind } = await readFolder(out, 'n3');
  deepEqual(
    [member.peerAddress, member.rack, isWildcard(peerBind)],
    ['c.example:9001', 'r3', true],
  );
  equal(readTree(out)['n3/password'], before.password);
});

test('a node that is gone changes neither the service nor the host of other nodes', async (t) => {
  const { out, options } = setUp(t);
  await createCluster('a.example,a.example:7002,b.example,c.example', options);
  markGone(out, 'n1');
  const { written, inventory } = await renewCertificates(options);
  deepEqual(
    written.map((node) => nameService(node, inventory.nodes)),
    ['kvorum-n2', 'kvorum', 'kvorum'],
  );
  await addNodes('a.example:7003', options);
  for (const name of ['n2', 'n5']) equal((await readFolder(out, name)).member.host, 'n1');
  deepEqual((await readFolder(out, 'n5')).join, [
    'a.example:7002',
    'b.example:7001',
    'c.example:7001',
  ]);
});

test('the address of a former member is used again, but never its name', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  markGone(out, 'n9');
  await rejects(addNodes('a', options), /no host has that name/);
  markGone(out, 'n1', 'n2', 'n3');
  await rejects(addNodes('a', options), /all nodes are gone/);
  markGone(out, 'n3');
  rmSync(join(out, 'n3'), { recursive: true });
  for (const host of ['n3=a', 'N3=a']) await rejects(addNodes(host, options), /former member/);
  await addNodes('192.0.2.3', options);
  const { written } = await renewCertificates(options);
  deepEqual(
    written.map(({ name }) => name),
    ['n1', 'n2', 'n4'],
  );
});

test('each inherited file that a new folder lacks gets a warning', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  const path = join(out, 'n1/kvorum.toml');
  const missing = ['tls-client-ca = "/etc/clients.pem"', 'acl-file = "users.acl"'];
  const lines = [
    ...missing,
    'scale-ca-file = "./ca.pem"',
    'tls-key = "own.key"',
    readFileSync(path, 'utf8'),
    '[[keyspaces]]\nnumber = 20\nname = "carts"\nmerge = "./cart.ts"',
    '[[keyspaces]]\nnumber = 21\nname = "tags"\nmerge = "set-union"',
  ];
  writeFileSync(path, lines.join('\n'));
  const { warnings } = await addNodes('a', options);
  deepEqual(
    warnings.map((text) => text.split(' is inherited')[0]),
    [...missing, 'merge = "./cart.ts"'],
  );
});

test('a further data center gets a warning until gossip is set for it', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  deepEqual((await addNodes('a', options)).warnings, []);
  match((await addNodes('b@west', options)).warnings.join(), /set gossip = "wan"/);
  const path = join(out, 'n1/kvorum.toml');
  writeFileSync(path, `gossip = "wan"\n${readFileSync(path, 'utf8')}`);
  doesNotMatch((await addNodes('c@west', options)).warnings.join(), /gossip/);
});

test('two data centers are warned that they do not survive the loss of either', async (t) => {
  const { options } = setUp(t);
  const created = await createCluster('a@east,b@east,c@east,d@west,e@west,f@west', options);
  const tie = /with n = { east = 3, west = 3 } and local-quorum, the loss of east or west would/;
  match(created.warnings.join(), tie);
  match(created.warnings.join(), /would stop collections, and even GET or SET: set a number/);
  const grown = await addNodes('g@north', options);
  doesNotMatch(grown.warnings.join(), /the loss of/);
  match(grown.warnings.join(), /data center north has a single copy/);
});

test('a renewal changes only the certificates, which never outlive the authority', async (t) => {
  const { out, options } = setUp(t);
  await createCluster('a,b', options);
  chmodSync(join(out, 'n1/node.pem'), 0o640);
  const before = readTree(out);
  await renewCertificates({ out, days: 100_000 });
  const after = readTree(out);
  const changed = Object.keys(after).filter((name) => after[name] !== before[name]);
  deepEqual(changed, ['n1/node.pem', 'n2/node.pem']);
  equal(statSync(join(out, 'n1/node.pem')).mode & 0o777, 0o640);
  const readEnd = (name: string) => new X509Certificate(after[name] ?? '').validTo;
  equal(readEnd('n1/node.pem'), readEnd('ca.pem'));
  await readFolder(out, 'n1');
});

test('a renewal refuses the files of another authority', async (t) => {
  const { root, out, options } = setUp(t);
  await createCluster('a,b', options);
  await createCluster('a,b', { ...options, out: join(root, 'other') });
  const faults = {
    'n2/node.pem': /not a certificate of the authority/,
    'ca.key': /ca\.key is not/,
  };
  for (const [name, message] of Object.entries(faults)) {
    cpSync(join(root, 'other', name), join(out, name));
    const before = readTree(out);
    await rejects(renewCertificates(options), message);
    deepEqual(readTree(out), before);
  }
});

test('a renewal and a further node update the copies of rotated files', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  rmSync(join(out, 'n3'), { recursive: true });
  const jobs = [() => renewCertificates(options), () => addNodes('a', options)];
  for (const [round, job] of jobs.entries()) {
    const text = `${String(round).repeat(32)}\n`;
    for (const name of ['password', 'cluster.secret']) writeFileSync(join(out, name), text);
    appendFileSync(join(out, 'ca.pem'), `# Round ${round}\n`);
    deepEqual((await job()).warnings, []);
    const files = readTree(out);
    for (const name of ['password', 'cluster.secret', 'ca.pem']) {
      for (const node of ['n1', 'n2']) equal(files[`${node}/${name}`], files[name]);
    }
  }
  deepEqual(readdirSync(join(out, 'n3')), ['node.pem']);
});

test('a copy that was changed after its original is kept, with a warning', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, options);
  utimesSync(join(out, 'password'), 1, 1);
  writeFileSync(join(out, 'n2/password'), 'rotated');
  const { warnings } = await renewCertificates(options);
  match(warnings.join(), /password differs from the newer .*n2\/password;/);
  equal(readTree(out)['n2/password'], 'rotated');
});

test('admin.env lists the current members, and keeps the lines of the operator', async (t) => {
  const { out, options } = setUp(t);
  await createCluster('a,b', options);
  const path = join(out, 'admin.env');
  match(readFileSync(path, 'utf8'), /^export KVORUM_ADDRESSES='?a:7001,b:7001'?$/m);
  writeFileSync(path, 'export KVORUM_URL=rediss://a:7001\nexport KVORUM_USER=ann\n');
  await renewCertificates(options);
  markGone(out, 'n1');
  await addNodes('c', options);
  deepEqual(readFileSync(path, 'utf8').replaceAll("'", '').split('\n'), [
    'export KVORUM_URL=rediss://b:7001',
    'export KVORUM_ADDRESSES=b:7001,c:7001',
    'export KVORUM_USER=ann',
    '',
  ]);
});

test("a lifetime beyond Apple's limit gets a warning", async (t) => {
  const { out } = setUp(t);
  match((await createCluster(HOSTS, { out, days: 3_650 })).warnings.join(), /825 days/);
  match((await addNodes('a', { out, days: 825 })).warnings.join(), /825 days/);
  deepEqual((await renewCertificates({ out, days: 824 })).warnings, []);
});

test('a folder with a certificate of the operator keeps its own authority', async (t) => {
  const { root, out, options } = setUp(t);
  await createCluster(HOSTS, options);
  await createCluster(HOSTS, { ...options, out: join(root, 'other') });
  cpSync(join(root, 'other/n2'), join(out, 'n2'), { recursive: true });
  utimesSync(join(out, 'n2/ca.pem'), 1, 1);
  await addNodes('a', options);
  equal(readTree(out)['n2/ca.pem'], readTree(root)['other/ca.pem']);
});

test('further nodes inherit the standalone mode', async (t) => {
  const { out, options } = setUp(t);
  await createCluster(HOSTS, { ...options, redisMode: 'standalone' });
  await addNodes('192.0.2.4', options);
  for (const name of ['n1', 'n4']) equal((await readFolder(out, name)).redisMode, 'standalone');
  const flags = { config: join(out, 'n1', 'kvorum.toml'), redirect: 'moved' };
  await rejects(readNodeConfig(flags, {}), /a standalone server never sends MOVED/);
});

test('haproxy.cfg lists the current members, and keeps the lines of the operator', async (t) => {
  const { out, options } = setUp(t);
  await createCluster('a,[2001:db8::2]:7005', { ...options, proxy: '6380,/run/redis.sock' });
  const path = join(out, 'haproxy.cfg');
  const read = () => readFileSync(path, 'utf8');
  const created = read();
  match(created, /^ {2}bind 127\.0\.0\.1:6380\n {2}bind \/run\/redis\.sock mode 666$/m);
  await renewCertificates(options);
  equal(read(), created);

  const edits = 'port 9000 backup\n  server joined d:7001';
  const other = '\nbackend other\n  server n1 x:1\n';
  writeFileSync(path, `${created.replace('port 8005', edits)}${other}`);
  const inventory = join(out, 'inventory.toml');
  writeFileSync(inventory, readFileSync(inventory, 'utf8').replace('gone = []', 'gone = ["n1"]'));
  await addNodes('c', options);
  const dns = 'init-addr none resolvers dns resolve-prefer ipv4 resolve-opts allow-dup-ip';
  const target = 'c:7001 port 8001 verifyhost c';
  const added = `  server n3 ${target}\n  server n3:dns ${target} ${dns}\n`;
  const servers = `  server n2 [2001:db8::2]:7005 ${edits}\n${added}`;
  equal(read(), `${created.slice(0, created.indexOf('  server n1'))}${servers}${other}`);

  writeFileSync(path, 'backend kvorum\n  balance random(1)\n');
  await renewCertificates(options);
  ok(read().endsWith(`  server n3 ${target}\n`), 'a file without resolvers stays valid');

  writeFileSync(path, other);
  match((await renewCertificates(options)).warnings.join(), /update its servers yourself/);
  equal(read(), other);
  rmSync(path);
  await renewCertificates(options);
  ok(
    read().endsWith(servers.replace(edits, 'port 8005')),
    'an earlier release has written no file',
  );
});

test('an unusable address of the proxy is refused, and a public address is noted', async (t) => {
  const { options } = setUp(t);
  const paths = ['redis.sock', 'run/redis.sock', '/run/', '/run/#a', `/${'a'.repeat(100)}`];
  for (const proxy of ['', '0', '70000', 'localhost', 'localhost:x', ...paths]) {
    await rejects(createCluster(HOSTS, { ...options, proxy }), /--proxy/, proxy);
  }
  const { warnings } = await createCluster(HOSTS, { ...options, proxy: '0.0.0.0:6379' });
  match(warnings.join(), /0\.0\.0\.0:6379, where it has no TLS/);
});
