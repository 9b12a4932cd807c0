import { deepEqual, equal, match, notEqual, ok, rejects, throws } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { hasCode } from '../../base/errors.ts';
import { findKeyspace, isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import {
  defaultMemoryFor,
  memoryAvailable,
  type NodeConfig,
  readNodeConfig,
} from './node-config.ts';

const THREE = 'n1=127.0.0.1:7001, n2=127.0.0.1:7002,n3=127.0.0.1:7003';

async function fileWith(t: TestContext, toml: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-config-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'kvorum.toml');
  await writeFile(path, toml);
  return path;
}

function members({ topology }: NodeConfig): string[] {
  return topology.members.map(({ name, clientAddress, httpAddress, peerAddress }) => {
    return [name, clientAddress, httpAddress, peerAddress].join(' ');
  });
}

async function assertRejected(flags: object, expected: RegExp, environment = {}): Promise<void> {
  await rejects(readNodeConfig({ ...flags }, environment), (error) => {
    ok(hasCode(error, 'BAD_OPTION'), String(error));
    match(`${error.message}\n${error.fix}`, expected);
    return true;
  });
}

/** Returns the named keyspaces, whether built in or defined in a file. */
function named({ topology }: NodeConfig): readonly Keyspace[] {
  return topology.keyspaces.filter((keyspace) => !isPlainDatabase(keyspace));
}

test('without any setting: one node on loopback', async () => {
  const config = await readNodeConfig({}, {});
  deepEqual(members(config), ['n1 127.0.0.1:7001 127.0.0.1:8001 127.0.0.1:9001']);
  const { name, host, rack, dataCenter, capacity } = config.member;
  deepEqual([name, host, rack, dataCenter, capacity], ['n1', 'n1', 'rack1', 'dc1', 1]);
  equal(config.dataDirectory, join('.kvorum', 'n1'));
  equal(config.redirect, 'auto');
  equal(config.logLevel, 'info');
  equal(config.gossip, 'lan');
  deepEqual(config.storage, { memoryBytes: defaultMemoryFor(memoryAvailable()) });
  deepEqual(
    named(config).map(({ number, name, n, r, w, conflictRule, durability, ttlMs }) =>
      [number, name, n, r, w, conflictRule, durability, ttlMs].join(' '),
    ),
    ['0 default 3 2 2 latest fsync 0', '1 siblings 3 2 2 siblings fsync 0'],
  );
});

test('precedence is flag, then environment, then file, then default', async (t) => {
  const config = await fileWith(
    t,
    'data = "file"\nrack = "file"\ndc = "file"\nlog-level = "warn"\nmemory = "64mb"',
  );
  const environment = { KVORUM_DATA: 'variable', KVORUM_RACK: 'variable' };
  const { dataDirectory, member, logLevel, storage } = await readNodeConfig(
    { config, data: 'flag' },
    environment,
  );
  deepEqual(
    [dataDirectory, member.rack, member.dataCenter, logLevel, member.host],
    ['flag', 'variable', 'file', 'warn', 'n1'],
  );
  deepEqual(storage, { memoryBytes: 64 * 1024 * 1024 });
  const byVariable = await readNodeConfig({}, { ...environment, KVORUM_CONFIG: config });
  equal(byVariable.dataDirectory, 'variable');
});

test('--cluster lists all members; HTTP and peer ports follow from the first', async () => {
  const config = await readNodeConfig({ cluster: THREE, nodeId: 'n2' }, {});
  deepEqual(members(config), [
    'n1 127.0.0.1:7001 127.0.0.1:8001 127.0.0.1:9001',
    'n2 127.0.0.1:7002 127.0.0.1:8002 127.0.0.1:9002',
    'n3 127.0.0.1:7003 127.0.0.1:8003 127.0.0.1:9003',
  ]);
  equal(config.member.name, 'n2');
  equal(config.clientBind, '127.0.0.1:7002');
  deepEqual(new Set(config.topology.members.map(({ host }) => host)).size, 3);
});

test('the file may list the members instead of joining them by commas', async (t) => {
  const config = await fileWith(t, 'cluster = ["n1=a:1+2+3", "n2=b:1"]\nhttp-names = ["x", "y"]');
  const read = await readNodeConfig({ config, nodeId: 'n1', insecureNoAuth: true }, {});
  deepEqual(members(read), ['n1 a:1 a:2 a:3', 'n2 b:1 b:1001 b:2001']);
  deepEqual(read.httpNames, ['x', 'y']);
});

test('master names and seed nodes may be arrays', async (t) => {
  const config = await fileWith(t, 'sentinel-names = ["a", "b"]\njoin = ["c:1", "d:2"]');
  const read = await readNodeConfig({ config, nodeId: 'n4', insecureNoAuth: true }, {});
  deepEqual(read.sentinel.names, ['a', 'b']);
  deepEqual(read.join, ['c:1', 'd:2']);
});

test('--cluster may give all three ports of a member', async () => {
  const config = await readNodeConfig({ cluster: 'n1=[::1]:1+2+3@east,n2=b:1', nodeId: 'n1' }, {});
  deepEqual(members(config), ['n1 [::1]:1 [::1]:2 [::1]:3', 'n2 b:1 b:1001 b:2001']);
});

test('[[members]] tables can set every member field', async (t) => {
  const config = await fileWith(
    t,
    `
    node-id = "b"
    [[members]]
    name = "a"
    listen = "127.0.0.1:1"
    [[members]]
    name = "b"
    listen = "127.0.0.1:2"
    http = "127.0.0.1:3"
    peer = "[::1]:4"
    host = "h"
    rack = "r"
    dc = "d"
    capacity = 2.5
    `,
  );
  const { member } = await readNodeConfig({ config }, {});
  const { id, ...rest } = member;
  match(id, /^[0-9a-f]{40}$/);
  deepEqual(rest, {
    name: 'b',
    host: 'h',
    rack: 'r',
    dataCenter: 'd',
    capacity: 2.5,
    clientAddress: '127.0.0.1:2',
    httpAddress: '127.0.0.1:3',
    peerAddress: '[::1]:4',
  });
});

test('[[keyspaces]]: presets, explicit numbers, and the default keyspace', async (t) => {
  const config = await fileWith(
    t,
    `
    [[keyspaces]]
    number = 1
    name = "cart"
    preset = "fast-write"
    conflict-rule = "siblings"
    [[keyspaces]]
    number = 2
    name = "audit"
    n = 5
    w = 4
    `,
  );
  deepEqual(
    named(await readNodeConfig({ config }, {})).map(({ number, name, n, r, w, conflictRule }) =>
      [number, name, n, r, w, conflictRule].join(' '),
    ),
    ['0 default 3 2 2 latest', '1 cart 3 3 1 siblings', '2 audit 5 3 4 latest'],
  );
});

test('default and siblings are built in unless the file defines them', async (t) => {
  const keyspacesWith = async (...tables: string[]) => {
    const config = await fileWith(t, tables.map((table) => `[[keyspaces]]\n${table}\n`).join(''));
    const keyspaces = named(await readNodeConfig({ config }, {}));
    return keyspaces.map(({ number, name, n, copies, r, w, conflictRule }) => {
      return [number, name, copies ? JSON.stringify(copies) : n, r, w, conflictRule].join(' ');
    });
  };
  const own = 'number = 7\nname = "carts"';
  const builtIn = ['0 default 3 2 2 latest', '1 siblings 3 2 2 siblings'];
  deepEqual(await keyspacesWith(own), [...builtIn, '7 carts 3 2 2 latest']);
  deepEqual(await keyspacesWith(own, 'number = 0\nname = "default"\nn = 5\nttl = "1d"'), [
    '0 default 5 3 3 latest',
    '1 siblings 5 3 3 siblings',
    '7 carts 3 2 2 latest',
  ]);
  const places = 'n = { east = 2, west = 1 }\npreset = "local-quorum"';
  deepEqual(await keyspacesWith(`number = 0\nname = "default"\n${places}`), [
    '0 default {"east":2,"west":1} local-quorum local-quorum latest',
    '1 siblings {"east":2,"west":1} local-quorum local-quorum siblings',
  ]);
  const other = 'number = 8\nname = "siblings"\nconflict-rule = "latest"';
  deepEqual(await keyspacesWith(other), [builtIn[0], '8 siblings 3 2 2 latest']);
  deepEqual(await keyspacesWith('number = 1\nname = "b"'), [builtIn[0], '1 b 3 2 2 latest']);
});

test('databases 1 to 15 exist as in Redis, and move no key', async (t) => {
  const configWith = async (text: string) => {
    return (await readNodeConfig({ config: await fileWith(t, text) }, {})).topology;
  };
  const usual = (await readNodeConfig({}, {})).topology;
  deepEqual(
    usual.keyspaces.map(({ number }) => number),
    Array.from({ length: 16 }, (_, number) => number),
  );
  const { number, name, ...two } = findKeyspace(usual.keyspaces, '2');
  const { number: zero, name: called, ...first } = findKeyspace(usual.keyspaces, 'default');
  deepEqual(
    [zero, called, number, name, two],
    [0, 'default', 2, '2', { ...first, copies: undefined }],
  );

  // Databases inherit the placement of the default keyspace, but not its TTL or conflict rule.
  const five = 'number = 0\nname = "default"\nn = 5\nttl = "1d"\nconflict-rule = "siblings"';
  const { keyspaces } = await configWith(`[[keyspaces]]\n${five}`);
  const { n, r, w, ttlMs, conflictRule } = findKeyspace(keyspaces, '15');
  deepEqual([n, r, w, ttlMs, conflictRule], [5, 3, 3, 0, 'latest']);

  // If a file uses a built-in keyspace's name for another number, the original number becomes an
  // ordinary database.
  const own = await configWith(
    '[[keyspaces]]\nnumber = 3\nname = "carts"\n[[keyspaces]]\nnumber = 20\nname = "siblings"',
  );
  deepEqual(
    [1, 3, 15, 20].map((number) => findKeyspace(own.keyspaces, String(number)).name),
    ['1', 'carts', '15', 'siblings'],
  );
  equal(own.clusterId, usual.clusterId);
  throws(() => findKeyspace(own.keyspaces, '16'), {
    fix:
      'There are: default (0), carts (3), siblings (20), and the databases up to 15. ' +
      'Add one with kvorum keyspace create.',
  });
});

test('[[keyspaces]]: copies in each data center, and levels', async (t) => {
  const config = await fileWith(
    t,
    `
    [[keyspaces]]
    number = 1
    name = "orders"
    n = { east = 3, west = 2 }
    [[keyspaces]]
    number = 2
    name = "carts"
    n = { east = 3, west = 2 }
    preset = "local-quorum"
    [[keyspaces]]
    number = 3
    name = "ledger"
    n = { east = 2 }
    r = "one"
    w = "each-quorum"
    `,
  );
  const copies = { east: 3, west: 2 };
  deepEqual(
    named(await readNodeConfig({ config }, {})).map(({ n, copies, r, w }) => [
      n,
      copies && { ...copies },
      r,
      w,
    ]),
    [
      [3, undefined, 2, 2],
      [5, copies, 3, 3],
      [5, copies, 'local-quorum', 'local-quorum'],
      [2, { east: 2 }, 'one', 'each-quorum'],
    ],
  );
});

test('key placement is part of the cluster id', async (t) => {
  const idWith = async (n: string) => {
    const text = `[[keyspaces]]\nnumber = 0\nname = "default"\nn = ${n}\n`;
    return (await readNodeConfig({ config: await fileWith(t, text) }, {})).topology.clusterId;
  };
  const ids = await Promise.all(['3', '{ dc1 = 3 }', '{ dc1 = 2, dc2 = 1 }'].map(idWith));
  equal(new Set(ids).size, 3);
});

test("--cluster can give each node's data center and rack", async () => {
  const cluster = 'n1=127.0.0.1:7001@east/r1,n2=127.0.0.1:7002@west,n3=127.0.0.1:7003';
  const config = await readNodeConfig({ cluster, nodeId: 'n1' }, {});
  const places = config.topology.members.map(({ name, dataCenter, rack }) => {
    return `${name} ${dataCenter}/${rack}`;
  });
  deepEqual(places, ['n1 east/r1', 'n2 west/rack1', 'n3 dc1/rack1']);
});

test('[[keyspaces]]: durability, default TTL and limits', async (t) => {
  const config = await fileWith(
    t,
    `
    [[keyspaces]]
    number = 7
    name = "sessions"
    durability = "interval"
    ttl = "30m"
    siblings-max = 10
    object-max = "2mb"
    [[keyspaces]]
    number = 8
    name = "profiles"
    ttl = "never"
    `,
  );
  const { keyspaces } = (await readNodeConfig({ config }, {})).topology;
  const { durability, ttlMs, limits } = findKeyspace(keyspaces, '7');
  deepEqual([durability, ttlMs], ['interval', 1_800_000]);
  equal(findKeyspace(keyspaces, 'profiles').ttlMs, 0);
  deepEqual(limits, { siblingsWarned: 10, siblingsMax: 10, objectBytesMax: 2 * 1024 ** 2 });
});

test('[[keyspaces]]: a merge function by its name, or by its path beside the file', async (t) => {
  const config = await fileWith(
    t,
    `
    [[keyspaces]]
    number = 1
    name = "tags"
    merge = "set-union"
    [[keyspaces]]
    number = 2
    name = "carts"
    conflict-rule = "merge"
    merge = "lib/cart-merge.ts"
    merge-limit = "20ms"
    `,
  );
  const keyspaces = named(await readNodeConfig({ config }, {}));
  const rules = keyspaces.map(({ conflictRule, merge }) => [conflictRule, merge]);
  const module = new URL('lib/cart-merge.ts', pathToFileURL(config)).href;
  deepEqual(rules, [
    ['latest', undefined],
    ['merge', { name: 'set-union', module: undefined, limitMs: 100 }],
    ['merge', { name: 'lib/cart-merge.ts', module, limitMs: 20 }],
  ]);
});

test('an invalid keyspace is rejected with the reason', async (t) => {
  const cases = [
    ['name = "7"', /has an invalid name/],
    ['n = 2\nr = 3', /r = 3 but n = 2/],
    ['n = 2\nw = 3', /w = 3 but n = 2/],
    ['n = { east = 1, west = 1 }\nw = 3', /w = 3 but n = 2/],
    ['n = {}', /has 0 copies in all its data centers/],
    ['n = { east = 20, west = 12 }', /has 32 copies in all/],
    ['n = { east = 0 }', /n/],
    ['w = "most"', /w/],
    ['ttl = "soon"', /ttl "soon" is not a duration/],
    ['durability = "never"', /durability in .* must be one of: fsync, interval/],
    ['siblings-warned = 11\nsiblings-max = 10', /warns of 11 siblings but refuses more than 10/],
    ['conflict-rule = "siblings"\nobject-max = "8mb"', /more than 7340032 bytes/],
    ['object-max = "1kb"', /less than 1mb/],
    ['merge = "set-unoin"', /there is no merge function "set-unoin"/],
    ['merge = "max"\nconflict-rule = "latest"', /merge = "max" and conflict-rule = "latest"/],
    ['conflict-rule = "merge"', /has conflict-rule = "merge" but no merge function/],
    ['merge-limit = "10ms"', /has merge-limit = "10ms" but no merge function/],
    ['merge = "./a.ts"\nmerge-limit = "5s"', /merge-limit "5s" is longer than a read should/],
    ['merge = "./a.ts"\nmerge-limit = "5"', /merge-limit "5" is not a duration/],
    ['consistency = "linearizable"\nr = 1', /r = "1" and consistency = "linearizable"/],
    ['consistency = "linearizable"\nquorum = "sloppy"', /quorum = "sloppy" and consistency/],
    ['consistency = "linearizable"\ndurability = "interval"', /durability = "interval" and/],
    ['sloppy = true', /unknown key "keyspaces\[0\].sloppy"/],
  ] as const;
  for (const [lines, why] of cases) {
    const name = lines.startsWith('name') ? '' : 'name = "a"\n';
    const config = await fileWith(t, `[[keyspaces]]\nnumber = 1\n${name}${lines}\n`);
    await rejects(readNodeConfig({ config }, {}), (error) => {
      match((error as Error).message, why);
      return hasCode(error, 'BAD_OPTION');
    });
  }
});

test('the cluster id depends only on what determines key placement', async (t) => {
  const idOf = async (flags: Readonly<Record<string, unknown>>) => {
    return (await readNodeConfig({ nodeId: 'n1', ...flags }, {})).topology.clusterId;
  };
  const id = await idOf({ cluster: THREE });
  match(id, /^[0-9a-f]{32}$/);
  const elsewhere = THREE.replaceAll('700', '710').split(',').reverse().join(',');
  equal(await idOf({ cluster: elsewhere }), id, 'addresses and order may change');
  notEqual(await idOf({ cluster: THREE, clusterName: 'other' }), id);
  notEqual(await idOf({ cluster: `${THREE},n4=127.0.0.1:7004` }), id);
  notEqual(await idOf({ capacity: '2' }), await idOf({}));
  notEqual(await idOf({ rack: 'b' }), await idOf({}));
  const five = '[[keyspaces]]\nnumber = 0\nname = "default"\nn = 5\n';
  notEqual(await idOf({ config: await fileWith(t, five) }), await idOf({}));
  const asFive = '[[keyspaces]]\nnumber = 1\nname = "mine"\nn = 5\n';
  equal(
    await idOf({ config: await fileWith(t, five) }),
    await idOf({ config: await fileWith(t, `${five}${asFive}`) }),
    'built-in keyspaces have the default placement',
  );
  equal(
    await idOf({ config: await fileWith(t, `${five}r = 1`) }),
    await idOf({ config: await fileWith(t, five) }),
    'R and W may change',
  );
  const more = '[[keyspaces]]\nnumber = 4\nname = "more"\n';
  equal(await idOf({ config: await fileWith(t, more) }), await idOf({}), 'default placement');
  notEqual(await idOf({ config: await fileWith(t, `${more}n = 2`) }), await idOf({}));
});

test('node ids differ by cluster and by name', async () => {
  const idOf = async (flags: Readonly<Record<string, unknown>>) =>
    (await readNodeConfig(flags, {})).member.id;
  const id = await idOf({});
  equal(await idOf({ listen: '127.0.0.1:7777', rack: 'x' }), id);
  notEqual(await idOf({ nodeId: 'n2' }), id);
  notEqual(await idOf({ clusterName: 'other' }), id);
});

test('non-loopback needs an opt-in; bind and advertised addresses may differ', async () => {
  await assertRejected({ listen: '0.0.0.0:7001' }, /--insecure-no-auth/);
  await assertRejected({ http: '192.168.1.1:80' }, /192\.168\.1\.1:80 is reachable/);
  await assertRejected({ cluster: 'n1=db.example:7001' }, /db\.example:7001 is reachable/);
  for (const host of ['localhost', '127.3.2.1', '[::1]']) {
    await readNodeConfig({ listen: `${host}:7001` }, {});
  }
  const binds = { listen: '0.0.0.0:1', http: '0.0.0.0:2', peer: '[::]:3' };
  const cluster = 'n1=10.0.0.5:7001,n2=10.0.0.6:7001';
  const advertised = { cluster, nodeId: 'n1', insecureNoAuth: true };
  const { clientBind, httpBind, peerBind, member } = await readNodeConfig(
    { ...advertised, ...binds },
    {},
  );
  deepEqual([clientBind, httpBind, peerBind], Object.values(binds));
  const { clientAddress, httpAddress, peerAddress } = member;
  deepEqual(
    [clientAddress, httpAddress, peerAddress],
    ['10.0.0.5:7001', '10.0.0.5:8001', '10.0.0.5:9001'],
  );
  equal((await readNodeConfig(advertised, {})).peerBind, '10.0.0.5:9001');
  await assertRejected(
    { cluster: THREE, nodeId: 'n1', peer: '10.0.0.5:1' },
    /10\.0\.0\.5:1 is reachable/,
  );
  await assertRejected({ ...advertised, peer: '0.0.0.0:0' }, /--peer has port 0/);
});

test('contradictory settings are rejected', async (t) => {
  const twice = await fileWith(t, '[[members]]\nname = "n1"\nlisten = "127.0.0.1:7001"');
  await assertRejected({ cluster: THREE }, /which of n1, n2, n3 is this node\?/);
  await assertRejected(
    { cluster: THREE, nodeId: 'm1' },
    /--node-id is "m1"[\s\S]*Did you mean n1\?/,
  );
  await assertRejected(
    { cluster: THREE, nodeId: 'n1', rack: 'a' },
    /--rack would be known only to this node/,
  );
  await assertRejected({ cluster: THREE, config: twice }, /members are given twice/);
  await assertRejected({ cluster: 'n1=127.0.0.1:1,n1=127.0.0.1:2' }, /the name n1 is given twice/);
  await assertRejected(
    { cluster: 'n1=127.0.0.1:1,n2=127.0.0.1:1001' },
    /address 127\.0\.0\.1:1001 is/,
  );
  const shared = { cluster: THREE, nodeId: 'n1', listen: '127.0.0.1:8001' };
  await assertRejected(shared, /listen at 127\.0\.0\.1:8001 twice, for "listen" and for "http"/);
  await assertRejected({ cluster: 'n1' }, /"n1" in --cluster is not a member/);
  await assertRejected({ cluster: '-=127.0.0.1:1' }, /"-" cannot be the name of a node/);
  await assertRejected({ listen: '127.0.0.1:0' }, /has port 0/);
  await assertRejected({ listen: '127.0.0.1:65000' }, /the http port of n1 would be 65000 \+ 1000/);
  await assertRejected({ logLevel: 'verbos' }, /--log-level cannot be "verbos"/);
  await assertRejected({ gossip: 'mars' }, /--gossip cannot be "mars"/);
  await assertRejected({ redirect: 'mooved' }, /Did you mean moved\?/);
  await assertRejected({ capacity: '-1' }, /--capacity is "-1"/);
  await assertRejected({ memory: '1g' }, /--memory is "1g", not a size[\s\S]*Write 1gb/);
  await assertRejected({ memory: '5mb' }, /--memory is "5mb", less than 6mb/);
});

test('a file with a wrong key, type or number is refused', async (t) => {
  const keyspace = '[[keyspaces]]\nnumber = 0\nname = "default"\n';
  const cases = [
    ['[[members]]\nname = "n1"\nlistn = "x"', /members\[0\]\.listn/],
    ['capacity = "much"', /capacity in .*\.toml:1 is "much", not a number above 0/],
    ['[[members]]\nname = "n1"', /members\[0\] of .* is missing listen/],
    ['data = \n', /is not TOML, line 1/],
    [`${keyspace}n = 3\nw = 4`, /keyspace "default" has w = 4 but n = 3/],
    [`${keyspace}r = 0`, /keyspaces\[0\]\.r in .* must be >= 1/],
  ] as const;
  for (const [toml, expected] of cases)
    await assertRejected({ config: await fileWith(t, toml) }, expected);
});

test('all errors are reported together, once each, in file order', async (t) => {
  const faultsOf = async (lines: readonly string[], flags = {}) => {
    const config = await fileWith(t, lines.join('\n'));
    const error = await readNodeConfig({ config, ...flags }, {}).catch((each) => each);
    ok(hasCode(error, 'BAD_OPTION'), String(error));
    return [...error.message.matchAll(/^ .*?(?:\.toml:|, line |(--))(\S+?)[: ]/gm)].map(
      ([, flag = '', place]) => flag + place,
    );
  };
  const wrong = [
    ...['memroy = "1gb"', 'listen = "x"', 'rack = ""', 'capacity = 0', 'dc = "east"', ''],
    ...['[[keyspaces]]', 'number = "x"', 'name = "9"', 'ttl = "soon"', 'r = 4', 'w = 5', ''],
    ...['[[keyspaces]]', 'name = "b"', 'merge = "unin"'],
  ];
  const lines = '1 2 3 4 8 9 10 11 12 14 16'.split(' ');
  deepEqual(await faultsOf(wrong, { memory: '3' }), ['--memory', ...lines]);
  const members = [
    ...['rack = "a"', '[[members]]', 'name = "n 1"', 'listen = "127.0.0.1:7001"', 'capacity = -1'],
    ...['[[members]]', 'name = "n2"', 'listen = "127.0.0.1:70010"', 'http = "x"'],
  ];
  deepEqual(await faultsOf(members), ['1', '3', '5', '8', '9']);
  deepEqual(await faultsOf(['rack = a', 'dc = "b"', 'listen = 127.0.0.1:1']), ['1', '3']);
});

test('the disk reserve is a size or a percentage', async () => {
  const reserveOf = async (diskReserve: string) =>
    (await readNodeConfig({ diskReserve }, {})).storage.reserve;
  deepEqual(await reserveOf('1gb'), { kind: 'bytes', bytes: 1024 ** 3 });
  deepEqual(await reserveOf('0mb'), { kind: 'bytes', bytes: 0 });
  deepEqual(await reserveOf('2.5%'), { kind: 'share', share: 0.025 });
  deepEqual(await reserveOf(' 5 % '), { kind: 'share', share: 0.05 });
  for (const value of ['5', '', '%', '51%', '-1%', '1g']) {
    await assertRejected({ diskReserve: value }, /--disk-reserve is/);
  }
});

test('the move rate is a size, or unlimited by default', async () => {
  const rateOf = async (moveRate?: string) =>
    (await readNodeConfig({ moveRate }, {})).moveBytesPerSecond;
  equal(await rateOf('20mb'), 20 * 1024 ** 2);
  equal(await rateOf(), undefined);
  await assertRejected({ moveRate: '20' }, /--move-rate is/);
  await assertRejected({ moveRate: '100kb' }, /--move-rate is "100kb", less than 1mb/);
});

test('the scrub period is a duration, or never', async () => {
  const periodOf = async (scrubPeriod: string) =>
    (await readNodeConfig({ scrubPeriod }, {})).storage.scrubPeriodMs;
  equal(await periodOf('12h'), 12 * 3_600_000);
  equal(await periodOf('never'), Number.POSITIVE_INFINITY);
  equal(await periodOf('1s'), 1_000);
  equal(await periodOf('365d'), 365 * 86_400_000);
  await assertRejected({ scrubPeriod: 'soon' }, /--scrub-period "soon" is not a duration/);
  for (const value of ['999ms', '366d']) {
    await assertRejected({ scrubPeriod: value }, /--scrub-period is .*, not between 1s and 365d/);
  }
});

test('misspelt variables are rejected, and Kubernetes variables are ignored', async () => {
  await assertRejected({}, /KVORUM_LISTNE[\s\S]*Did you mean KVORUM_LISTEN\?/, {
    KVORUM_LISTNE: 'x',
  });
  await assertRejected({}, /\nappendfsync is a setting of Redis/, { KVORUM_APPENDFSYNC: 'no' });
  await assertRejected({}, /KVORUM_CAPACITY is "x"/, { KVORUM_CAPACITY: 'x' });
  await assertRejected({}, /KVORUM_PORT .*\nDid you mean KVORUM_LISTEN\?/, { KVORUM_PORT: '7001' });
  await assertRejected({}, /KVORUM_USR .*\nDid you mean KVORUM_USER\?/, { KVORUM_USR: 'shop' });
  await readNodeConfig(
    {},
    {
      KVORUM_URL: 'redis://x',
      KVORUM_PORT: 'tcp://10.0.0.1:7001',
      KVORUM_PORT_7001_TCP_ADDR: '10.0.0.1',
      KVORUM_SERVICE_HOST: '10.0.0.1',
      KVORUM_HTTP_SERVICE_PORT_WEB: '80',
    },
  );
});

test('--http-names is a comma-separated list of host names', async () => {
  const { httpNames } = await readNodeConfig({ httpNames: 'db.example.org, *.shop.svc' }, {});
  deepEqual(httpNames, ['db.example.org', '*.shop.svc']);
  for (const value of ['http://db.example.org', 'db.example.org:8001', 'a,,b', '*', 'a b']) {
    await assertRejected({ httpNames: value }, /--http-names: ".*" is not a host name/);
  }
});

test('the default data memory leaves room for the process in a container', () => {
  const mb = (limit: number) => defaultMemoryFor(limit * 1024 ** 2) / 1024 ** 2;
  deepEqual([16, 256, 400, 512].map(mb), [6, 32, 100, 212]);
  deepEqual([684, 1024, 3072, 4096, 8192, 65_536].map(mb), [384, 384, 384, 512, 1024, 1024]);
});
