// Runs each ACL recipe of the manual, of the deployment files and of the console against all
// commands and HTTP routes. A recipe without an entry in EXPECTED fails the test.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { globSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { watchLog } from '../../../test/support/internal-errors/internal-errors.ts';
import { testAccess } from '../../../test/support/server/test-access.ts';
import { shown } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import type { Address } from '../../base/ids.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import type { Account } from '../../redis/auth/access-control.ts';
import { tokenHash } from '../../redis/auth/passwords.ts';
import { parseKeyspaces } from '../../tools/config/keyspace-list.ts';
import { createKeyspaceFormat } from '../../tools/config/keyspace-options.ts';
import type { SessionResponse } from '../api/session.ts';
import { describeRole, ROLES } from '../console/shell/roles.ts';
import { COMMANDS } from '../resp/command-table.ts';
import { startHttpServer } from './http-server.ts';

interface Expectation {
  /** What the console calls the user. A read-only user must be refused every write. */
  readonly role: 'Read-only' | 'User';
  readonly database?: number;
  readonly allowed: readonly string[];
  /** Commands that are refused in addition to those that no recipe allows. */
  readonly forbidden: readonly string[];
  /** The routes with which the user gets past the check of its rights, beside OPEN_ROUTES. */
  readonly routes: readonly RegExp[];
}

const OPEN_ROUTES =
  /^GET \/(healthz|readyz|v1\/session|v1\/commands)$| \/redis|^DELETE .*consumers/;
const REPORT_NAMES = 'status|topology|traffic|nodes|events|history|load|consumers|members';
const REPORTS = new RegExp(`^GET /(metrics|v1/(${REPORT_NAMES}|keyspaces(/\\{keyspace\\})?))$`);
const READS =
  /^GET \/v1\/keyspaces\/\{keyspace\}\/(keys|count)|^GET \/v1\/indexes$|\{keyspace\}\/changes$/;
const WRITES = /^(PUT|DELETE) \/v1\/keyspaces\/\{keyspace\}\/keys\//;
const LOADS = /\/v1\/keyspaces\/\{keyspace\}\/(loads|last-import)/;

const READER: Expectation = {
  role: 'Read-only',
  allowed: ['GET cart:1', 'SCAN 0', 'INFO', 'PING', 'CLIENT SETNAME me'],
  forbidden: ['PUBLISH news x', 'EVAL return 0', 'SCRIPT LOAD return'],
  routes: [REPORTS, READS],
};

const EXPECTED: Readonly<Record<string, Expectation>> = {
  'docs/operating/access.md shop': {
    role: 'User',
    allowed: ['SET cart:1 x', 'GET cart:1', 'DEL cart:1', 'PING', 'CLIENT SETNAME me'],
    forbidden: ['GET other', 'SET other x', 'RENAME cart:1 other', 'FLUSHDB', 'PUBLISH news x'],
    routes: [READS, WRITES],
  },
  'docs/operating/access.md tenant': {
    role: 'User',
    database: 2,
    allowed: ['SET a x', 'FLUSHDB', 'PUBLISH tenant:news x', 'EVAL return 0', 'SCRIPT LOAD return'],
    forbidden: [
      ...['SELECT 0', 'MOVE a 0', 'COPY a b DB 0', 'SWAPDB 0 2', 'PUBLISH news x'],
      ...['SUBSCRIBE news', 'PSUBSCRIBE *', 'PUBSUB CHANNELS', 'FUNCTION LIST'],
    ],
    routes: [REPORTS, READS, WRITES, LOADS],
  },
  'docs/operating/monitor.md viewer': READER,
  'docs/guides/change-feed.md indexer': {
    ...READER,
    allowed: ['GET product:1', 'SCAN 0', 'INFO', 'CLUSTER SLOTS'],
    forbidden: [...READER.forbidden, 'GET other'],
  },
  'docs/operating/production.md prometheus': {
    role: 'Read-only',
    allowed: ['INFO'],
    forbidden: ['GET cart:1', 'SCAN 0', 'RANDOMKEY', 'SUBSCRIBE news'],
    routes: [REPORTS],
  },
  'console Read-only': READER,
  'console Read and write': {
    role: 'User',
    allowed: ['SET a x', 'GET a', 'WATCH a', 'EVAL return 0', 'SCRIPT LOAD return'],
    forbidden: ['FLUSHDB', 'SWAPDB 0 2', 'PUBLISH news x'],
    routes: [READS, WRITES],
  },
};

/** No recipe allows these commands, nor those of @admin, because they harm other users. */
const HARMFUL = [
  ...['CLIENT KILL ID 1', 'CLIENT PAUSE 1', 'CLIENT LIST', 'CLIENT UNBLOCK 1', 'FLUSHALL'],
  ...['FUNCTION FLUSH', 'FUNCTION DELETE f', 'FUNCTION LOAD x', 'FUNCTION RESTORE x'],
  ...['FUNCTION KILL', 'SCRIPT FLUSH', 'SCRIPT KILL', 'CONFIG SET maxmemory 1', 'ACL LIST'],
];

const ROOT = join(import.meta.dirname, '../../..');
const PAGES = globSync(['README.md', '{docs,deploy,examples}/**'], { cwd: ROOT })
  .filter((path) => !path.endsWith('.png') && statSync(join(ROOT, path)).isFile())
  .map((path) => ({ path, text: readFileSync(join(ROOT, path), 'utf8') }));

/** Returns the rules of each recipe by page and user, without passwords. */
function findRecipes(pages: typeof PAGES): Map<string, string> {
  const recipes = new Map<string, string>();
  for (const { path, text } of pages) {
    for (const [, name, line = ''] of text.matchAll(
      /(?:SETUSER|^user) +([a-z]\S*) +([^`"\n]+)/gm,
    )) {
      const words = line.replaceAll("'", '').split(' ');
      const rules = words.filter((word) => !/^[<>#]/.test(word)).join(' ');
      if (!/(^| )(\+|allcommands)/.test(rules)) continue;
      const title = `${path} ${name}`;
      recipes.set(recipes.has(title) ? `${title} again` : title, rules);
    }
  }
  return recipes;
}

const { Administrator: _, ...PRESETS } = ROLES;
const RECIPES = findRecipes(PAGES);
for (const [role, rules] of Object.entries(PRESETS)) RECIPES.set(`console ${role}`, `~* ${rules}`);

const access = testAccess({ clock: nodeClock() });
const databases = parseKeyspaces([], { path: '', at: () => '' }).slice(0, 3);
const store = await new NodeStore({ n: 1, r: 1, w: 1 }, databases).open();
const resp = await startTestServer({ access, store });
const view = {
  name: 'n1',
  store,
  resp,
  stage: () => 'serving' as const,
  running: () => undefined,
  clusterName: 'test',
  events: { list: () => [] },
  backups: { records: [], add() {} },
  keyspaceFormat: createKeyspaceFormat([]),
  security: { certificateEndsMs: undefined, connections: { tls: 0, plain: 0, refused: 0 } },
  logLines: () => ({ written: 0, dropped: 0, repeated: 0, waiting: 0 }),
};
const budget = new ConnectionBudget();
const address = '127.0.0.1:0' as Address;
const http = await startHttpServer({ address, names: [], view, budget, log: watchLog('n1') });
after(() => Promise.all([http.close(), resp.close()]));

let userCount = 0;

/** Creates a user whose token is its name. */
async function createUser(rules: string): Promise<Account> {
  const name = `user${userCount++}`;
  await access.setUser(name, [...rules.split(' '), 'on', `#${tokenHash(name)}`]);
  const source = { host: '', client: '', way: 'AUTH', describe: () => '' };
  const account = await access.login([{ name, password: name }], source);
  ok(account !== undefined);
  return account;
}

/** Returns the reply to the last command. */
async function run(account: Account, ...lines: readonly string[]): Promise<unknown> {
  const addresses = { remoteAddress: '127.0.0.1:1', localAddress: '127.0.0.1:2' };
  const session = resp.openHttpSession({ ...addresses, account, onMessage() {} });
  const commands = lines.map((line) => line.split(' ').map((word) => Buffer.from(word)));
  const replies = await session.run(commands);
  session.end();
  return shown(replies.at(-1) ?? null);
}

function request({ name }: Account, line: string): Promise<Response> {
  const [method, path] = line.split(' ');
  return fetch(`http://${http.address}${path}`, {
    method,
    headers: { authorization: `Bearer ${name}` },
  });
}

async function findRole(account: Account): Promise<string> {
  return describeRole(
    (await (await request(account, 'GET /v1/session')).json()) as SessionResponse,
  );
}

/** Returns a call of each command in the category, with as few arguments as it takes. */
function listCalls(category: string): string[] {
  const runnable = COMMANDS.flatMap((command) => command.subcommands ?? command);
  return runnable.flatMap(({ arity, categories, name }) => {
    const words = name.split('|');
    const fillers = Array<string>(Math.abs(arity) - words.length).fill('1');
    return categories.includes(category) ? [...words, ...fillers].join(' ') : [];
  });
}

async function listRoutes(): Promise<string[]> {
  const response = await fetch(`http://${http.address}/v1/openapi.json`);
  const { paths } = (await response.json()) as { paths: Record<string, object> };
  return Object.entries(paths).flatMap(([path, methods]) => {
    return Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`);
  });
}

async function check(rules: string, expected: Expectation): Promise<void> {
  const { allowed, database = 0, forbidden, role, routes } = expected;
  const account = await createUser(rules);
  const reply = async (line: string) => {
    return String(await run(account, ...(database === 0 ? [] : [`SELECT ${database}`]), line));
  };
  const writes = role === 'Read-only' ? listCalls('@write') : [];
  for (const line of [...HARMFUL, ...listCalls('@admin'), ...writes, ...forbidden]) {
    match(await reply(line), /^-NOPERM/, line);
  }
  for (const line of allowed) doesNotMatch(await reply(line), /^-/, line);
  const key = allowed.find((line) => line.startsWith('GET '))?.slice('GET '.length) ?? 'k';
  const passed: string[] = [];
  const all = await listRoutes();
  for (const route of all) {
    const line = route.replace('{keyspace}', `${database}`).replace('{key}', key);
    const response = await request(account, line.replaceAll(/\{\w+\}/g, '1'));
    await response.arrayBuffer();
    if (response.status !== 403) passed.push(route);
  }
  const open = all.filter((route) => [OPEN_ROUTES, ...routes].some((each) => each.test(route)));
  deepEqual(passed, open);
  if (database !== 0) equal((await request(account, 'GET /v1/keyspaces/0/keys/k')).status, 403);
  equal(await findRole(account), role);
}

test('every recipe has an expectation', () => {
  deepEqual([...RECIPES.keys()].sort(), Object.keys(EXPECTED).sort());
});

for (const [title, expected] of Object.entries(EXPECTED)) {
  test(`the recipe of ${title}`, () => check(RECIPES.get(title) ?? '', expected));
}

test('no page recommends @connection with its commands for administrators', () => {
  for (const { path, text } of PAGES) {
    doesNotMatch(text, /\+@connection(?! -@(admin|dangerous))/, path);
  }
});

test('canary: a recipe that allows CLIENT KILL is found, and fails', async () => {
  const text = 'Run\n`ACL SETUSER viewer on >secret ~* +@read +@connection +info`. It only reads.';
  const rules = findRecipes([{ path: 'page', text }]).get('page viewer') ?? '';
  const failure = await check(rules, READER).catch((error: Error) => error.message);
  equal(failure, 'CLIENT KILL ID 1');
});

test('the console calls a user read-only only if it can change nothing', async () => {
  const reader = `~* ${ROLES['Read-only']}`;
  equal(await findRole(await createUser(`~* ${ROLES.Administrator}`)), 'Admin');
  equal(await findRole(await createUser(`${reader} +eval_ro +subscribe`)), 'Read-only');
  for (const rule of ['+client|kill', '+json.set', '+flushdb', '+publish', '+script|flush']) {
    equal(await findRole(await createUser(`${reader} ${rule}`)), 'User', rule);
  }
  equal(await findRole(await createUser(`${reader} (~own:* +expire)`)), 'User');
});

test('a user learns no name of a key outside of its patterns', async () => {
  const hidden = ['{t}hidden:1', '{t}hidden:2', '{t}zidden:3'];
  const sets = [...hidden, '{t}own'].map((key) => `SET ${key} x`);
  await run(access.initialAccount, 'FLUSHALL', ...sets);
  const account = await createUser('~{t}own +@all');
  const slot = slotOf(Buffer.from('{t}'));
  for (const lines of [
    ...['KEYS *', 'SCAN 0', 'SCAN 0 TYPE string', 'KV.SCAN 0'].map((line) => [line]),
    ...Array<string[]>(10).fill(['RANDOMKEY']),
    [`CLUSTER GETKEYSINSLOT ${slot} 1`],
    ['MULTI', 'KEYS *', 'GET {t}own', 'EXEC'],
    [`EVAL return(redis.call('keys','*')) 0`],
  ]) {
    const reply = JSON.stringify(await run(account, ...lines));
    match(reply, /\{t\}own/, String(lines));
    doesNotMatch(reply, /idden/, String(lines));
  }
  const listed: string[] = [];
  for (let query: string | undefined = ''; query !== undefined;) {
    const response = await request(account, `GET /v1/keyspaces/0/keys?count=1${query}`);
    const page = (await response.json()) as { keys: { key: string }[]; next: string | null };
    listed.push(...page.keys.map(({ key }) => key));
    for (const key of hidden) ok(!page.next?.includes(Buffer.from(key).toString('base64url')));
    query = page.next === null ? undefined : `&cursor=${page.next}`;
  }
  deepEqual(listed, ['{t}own']);
  const copy = JSON.stringify(await run(account, 'KV.SCAN 0 SLOTS 0 16383'));
  match(copy, /NOPERM.*a copy would be incomplete/);
});

test('the cursor of a listing confirms no guess of a hidden name', async () => {
  const sets = Array.from({ length: 20 }, (_, index) => `SET session:right${index} x`);
  await run(access.initialAccount, 'FLUSHALL', ...sets, 'SET own:1 x');
  const account = await createUser('~own:* +@all');
  const list = async (pattern: string) => {
    const response = await request(account, `GET /v1/keyspaces/0/keys?count=1&match=${pattern}`);
    return [
      await response.json(),
      await run(account, `SCAN 0 COUNT 1 MATCH ${pattern}`),
      await run(account, `KV.SCAN 0 COUNT 1 MATCH ${pattern}`),
    ];
  };
  deepEqual(await list('session:r*'), await list('session:w*'));
  // The replicas still apply a pattern that matches only keys of the user.
  equal(JSON.stringify(await list('own:*')).match(/own:1/g)?.length, 3);
});

test('the event streams of one user leave room for the requests of another user', async (t) => {
  t.mock.getter(budget, 'httpRequestsMax', () => 22);
  const careless = await createUser('&* +@all');
  const other = await createUser('&* +@all');
  const streams: Response[] = [];
  t.after(() => Promise.all(streams.map(({ body }) => body?.cancel())));
  while (streams.length < 25) streams.push(await request(careless, 'GET /redis/subscribe/news'));
  equal(streams.filter(({ status }) => status === 200).length, 20);
  streams.push(await request(other, 'GET /redis/subscribe/news'));
  equal(streams.at(-1)?.status, 200);
});
