// Tests the ways in which people write and save configuration files. Each variant must give the
// same configuration, or an error that names the line.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { readNodeConfig } from './node-config.ts';

const CLEAN = `node-id = "b"
memory = "64mb"
log-level = "warn"

[[members]]
name = "a"
listen = "127.0.0.1:7001"
rack = "Küche"

[[members]]
name = "b"
listen = "127.0.0.1:7002"
capacity = 2

[[keyspaces]]
number = 2
name = "carts"
preset = "fast-write"
ttl = "30m"
n = { dc1 = 2 }
`;

async function readAs(t: TestContext, content: string | Buffer, environment = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-config-'));
  t.after(() => rm(directory, { recursive: true }));
  const path = join(directory, 'kvorum.toml');
  await writeFile(path, content);
  return readNodeConfig({ config: path }, environment);
}

/** Returns the clean configuration with each `from` replaced by `to`. Every `from` must occur. */
function configWithReplacements(...changes: readonly (readonly [string, string])[]): string {
  return changes.reduce((text, [from, to]) => {
    ok(text.includes(from), from);
    return text.replaceAll(from, to);
  }, CLEAN);
}

test('encoding and spelling do not change the configuration', async (t) => {
  const clean = await readAs(t, CLEAN);
  const forms: Readonly<Record<string, string | Buffer>> = {
    'UTF-16 with CR LF': Buffer.from(`\uFEFF${configWithReplacements(['\n', '\r\n'])}`, 'utf16le'),
    'a mark, CR': `\uFEFF${configWithReplacements(['\n', '\r'])}`,
    'no last line end': CLEAN.trimEnd(),
    'tabs, spaces and blank lines': configWithReplacements([' = ', '\t=  '], ['\n', ' \t\n\n']),
    'keys otherwise': configWithReplacements(
      ['node-id', 'Node_ID'],
      ['log-level', 'logLevel'],
      ['ttl', 'TTL'],
    ),
    'words otherwise': configWithReplacements(
      ['"fast-write"', '"Fast Write"'],
      ['"warn"', '"WARN"'],
    ),
    'numbers as text': configWithReplacements(
      ['capacity = 2', 'capacity = "2"'],
      ['dc1 = 2', 'dc1 = "2"'],
    ),
    'sizes and durations': configWithReplacements(['64mb', '64\u00A0MiB'], ['30m', '30 min']),
    'spaces around an address': configWithReplacements(['127.0.0.1:7002', ' 127.0.0.1:7002 ']),
    'an accent of its own': configWithReplacements(['ü', 'u\u0308']),
  };
  for (const [form, content] of Object.entries(forms)) {
    deepEqual(await readAs(t, content), clean, form);
  }
});

test('invalid or ambiguous input is rejected with line, cause and fix', async (t) => {
  const [SPACE, ZERO_WIDTH] = ['\u00A0', '\u200B'];
  const cases: readonly (readonly [content: string | Buffer, says: RegExp])[] = [
    ['', /kvorum\.toml is empty[\s\S]*without --config/],
    [' \r\n\t', /kvorum\.toml is empty/],
    [Buffer.from('dc = "Müller"', 'latin1'), /toml:1 is not UTF-8\nSave the file as UTF-8/],
    [`a = 1\nlisten${SPACE}= "x"`, /TOML, line 2: column 7 has a no-break space \(U\+00A0\)/],
    ['listen = “x”', /TOML, line 1: column 10 has “ \(U\+201C\) for a quote[\s\S]*straight/],
    ['```toml\nrack = "a"\n```', /TOML, line 1: a Markdown code fence\nRemove the line/],
    ['dc = ""', /dc in .*:1 is empty\nGive it a value/],
    ['\nlisten = 127.0.0.1:7001', /TOML, line 2.*\n.*listen = "127\.0\.0\.1:7001"/],
    ['insecure-no-auth = True', /TOML, line 1.*\n.*insecure-no-auth = true/],
    ['listen: "127.0.0.1:7001"', /TOML, line 1.*\n.*listen = "127\.0\.0\.1:7001"/],
    ['memory: 1gb', /TOML, line 1.*\n.*memory = "1gb"/],
    ['port 7001', /TOML, line 1: name and value must be separated by "="\n.*name = "value"/],
    ['; mine\nrack = "a"', /TOML, line 1: comments must begin with #/],
    ['{"rack": "a"}', /TOML, line 1: it looks like JSON\n.*one setting per line/],
    ['rack = "a",', /TOML, line 1: a comma ends the line/],
    ['KVORUM_NODE_ID = "n1"', /unknown key .*:1\nDid you mean node-id\?/],
    ['ttl = "1d"', /unknown key "ttl" in .*:1\nttl is a key of keyspaces: .* \[\[keyspaces\]\]/],
    ['[cluster]\nname = "a"', /cluster in .*:1 must be a string in quotes, or a list\n/],
    ['data = "C:\\data"', /TOML, line 1: a backslash.*\n.*single quotes/],
    ['rack = "a"\nrack = "b"', /TOML, line 2: it is defined twice/],
    ['node-id = "a"\nnode_id = "b"', /toml:\d: node-id is given twice, once as node_id/],
    [`dc = "east${SPACE}"`, /dc in .*:1 is "east" with a no-break space/],
    [`\ndc = "ea${ZERO_WIDTH}st"`, /dc in .*:2 is .* with an invisible character \(U\+200B\)/],
    ['cluster-name = "shop "', /cluster-name in .*:1 is "shop" with a leading or trailing space/],
    ['[members]\nname = "a"', /members in .*:1 is not a list of tables\n.*\[\[members\]\]/],
    [
      '[[keyspaces]]\nnumber = 2\nname = "a"\nmemory = "1gb"',
      /:4\n.*above the first \[\[table\]\]/,
    ],
    ['[[keyspaces]]\nnumber = 2\nname = "a"\nttl = "5"', /:4: keyspace "a": ttl "5" is not a dur/],
    ['[[members]]\nname = "a"\nlisten = "a"', /:3: .* "a" is not an address/],
    ['# none\nmemory = "2g"', /memory in .*:2 is "2g", not a size\nWrite 2gb/],
    ['[node]\nmemory = "1gb"', /unknown key "node" in .*:1\n.*remove the line \[node\]/],
    ['maxmemory = "much"', /maxmemory in .*:1 is "much", not a size/],
    ['maxmemory-policy = "allkeys-lur"', /:1 cannot be "allkeys-lur"\nDid you mean allkeys-lru/],
    ['maxmemory-samples = 0', /:1 cannot be "0"\nGive a whole number from 1 to 64/],
    [
      '[[keyspaces]]\nnumber = 2\nname = "a"\nmaxmemory-policy = "allkeys-lru"',
      /:4: keyspace "a" has maxmemory-policy but no maxmemory/,
    ],
    [
      '[[keyspaces]]\nnumber = 2\nname = "a"\nconsistency = "linearizable"\nmaxmemory = "1g"\n' +
        'maxmemory-policy = "volatile-ttl"',
      /:6: .*\n.*an evicted lock would have two owners/,
    ],
    ['Cluster_Enabled = "yes"', /:1\ncluster-enabled is a setting of Redis/],
    ['cluster-enabled = "yes"', /:1\n.*Every node speaks Redis Cluster/],
    ['port = 7001', /unknown key "port" in .*:1\nDid you mean listen\?/],
    ['appendonly = "yes"', /unknown key "appendonly" in .*:1\nkvorum start --help lists all/],
    ['data = "~/kvorum"', /data in .*:1 is "~\/kvorum", .* a shell .*\nWrite the full path/],
    ['data = "$HOME/kvorum"', /data in .*:1 is "\$HOME\/kvorum", .* a shell/],
    ['disk-reserve = 5', /disk-reserve in .*:1 is "5", without a unit\nWrite 5% or 5gb/],
    ['move-rate = "1kb"', /move-rate in .*:1 is "1kb", less than 1mb\nGive it 1mb or more/],
    [
      'http = "127.0.0.1:7001"',
      /^http in .*:1: .* twice, to n1 for Redis clients and to n1 for HTTP\n/,
    ],
    ['[[keyspaces]]\nnumber = 2\nname = "a"\nttl = 30', /:4: .* ttl "30" is .*\nGive a unit/],
    [
      '[[keyspaces]]\nnumber = 2\nname = "a"\nr = "majority"',
      /r in .*:4 must be a whole number, or one of: one, quorum,/,
    ],
    ['[[keyspaces]]\nnumber = 2\nname = "a"\nn = { b = 0 }', /n\.b in .*:4 must be >= 1/],
  ];
  for (const [content, expected] of cases) {
    await rejects(readAs(t, content), (error) => {
      ok(hasCode(error, 'BAD_OPTION'), String(error));
      match(`${error.message}\n${error.fix}`, expected);
      return true;
    });
  }
});

test('a directory name with shell syntax is accepted if the directory exists', async (t) => {
  const [before, here] = [process.cwd(), await mkdtemp(join(tmpdir(), 'kvorum-config-'))];
  process.chdir(here);
  t.after(async () => {
    process.chdir(before);
    await rm(here, { recursive: true });
  });
  await mkdir('~');
  equal((await readAs(t, 'data = "~"')).dataDirectory, '~');
});

test('quotes from an environment file are not accepted as part of a value', async (t) => {
  await rejects(readAs(t, CLEAN, { KVORUM_DATA: '"/var/lib/kvorum"' }), {
    message: 'KVORUM_DATA is "/var/lib/kvorum", including the quotes',
  });
  const { storage } = await readAs(t, CLEAN, { KVORUM_MEMORY: '1gb\r' });
  deepEqual(storage, { memoryBytes: 1024 ** 3 });
});

test('a malformed address is rejected with the correct form', async () => {
  const cases: Readonly<Record<string, RegExp>> = {
    7001: /Write 127\.0\.0\.1:7001/,
    ':7001': /Write 127\.0\.0\.1:7001/,
    '*:7001': /write 0\.0\.0\.0:7001/,
    'redis://127.0.0.1:7001/0': /alone: 127\.0\.0\.1:7001$/,
    '127.0.0:7001': /Write host:port/,
    '127.0.0.1:70001': /Write host:port/,
    'my host:7001': /Write host:port/,
    nonsense: /Write host:port/,
  };
  for (const [listen, fix] of Object.entries(cases)) {
    const message = `--listen: the address of n1: "${listen}" is not an address`;
    await rejects(readNodeConfig({ listen }, {}), { code: 'BAD_OPTION', message, fix });
  }
});
