// Compares our table of commands and options with COMMAND DOCS of Redis 8 and Valkey 9. What we
// lack must be exactly what docs/reference/redis-exceptions.md lists.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { before, describe, it } from 'node:test';
import { REDIS_VERSION } from '../../src/base/versions.ts';
import type { CommandSpec } from '../../src/redis/commands/command-spec.ts';
import { DATA_COMMANDS } from '../../src/redis/commands/data-commands.ts';
import { CATALOG, COMMAND_INDEX, COMMANDS } from '../../src/server/resp/command-table.ts';
import { findRejection } from '../../src/server/resp/connection/refusal.ts';
import { shown, TestConnection } from '../support/server/test-connection.ts';
import { TestStore } from '../support/server/test-store.ts';
import { requires } from '../support/tools.ts';
import { TestRedisServer } from './test-redis-server.ts';
import { itemsOf, textOf, type Wire, WireClient } from './test-wire-client.ts';

/** A command or subcommand of a real server, or an option, named like `set … ifne`. */
interface Feature {
  readonly name: string;
  /** The command of a subcommand or option. */
  readonly parent: string | undefined;
  readonly since: string;
  readonly group: string;
  /** The reply to COMMAND INFO for the command. */
  readonly info: readonly Wire[];
}

const PAGE = new URL('../../docs/reference/redis-exceptions.md', import.meta.url);
/** The names in the first cell of each row of the page that has a reason in its second cell. */
const EXCEPTIONS = [...readFileSync(PAGE, 'utf8').matchAll(/^\| (`.*?)\| \S.*\|$/gm)]
  .flatMap(([, cell = '']) => cell.match(/(?<=`)[A-Z][^`]*/g) ?? [])
  .map((name) => name.toLowerCase().replace(/^(\S+) (?!…)/, '$1|'));

function fieldsOf(map: Wire | undefined): Map<string, Wire> {
  const items = itemsOf(map);
  return new Map(items.flatMap((item, at) => (at % 2 ? [] : [[textOf(item), items[at + 1]!]])));
}

/** Yields the keywords among the arguments of a command, at any depth. */
function* keywordsOf(docs: Map<string, Wire>): Generator<{ keyword: string; since?: Wire }> {
  for (const argument of itemsOf(docs.get('arguments')).map(fieldsOf)) {
    const keyword = textOf(argument.get('token')).toLowerCase();
    if (keyword !== '') yield { keyword, since: argument.get('since') };
    yield* keywordsOf(argument);
  }
}

async function featuresOf(client: WireClient, commands: Wire | undefined, parent?: string) {
  const features: Feature[] = [];
  for (const [written, description] of fieldsOf(commands)) {
    const [name, docs] = [written.toLowerCase(), fieldsOf(description)];
    const info = itemsOf(itemsOf(await client.call('COMMAND', 'INFO', name))[0]);
    const [since = '', group = ''] = ['since', 'group'].map((each) => textOf(docs.get(each)));
    features.push({ name, parent, since, group, info });
    for (const option of keywordsOf(docs)) {
      const added = option.since === undefined ? since : textOf(option.since);
      features.push({
        name: `${name} … ${option.keyword}`,
        parent: name,
        since: added,
        group,
        info,
      });
    }
    features.push(...(await featuresOf(client, docs.get('subcommands'), name)));
  }
  return features;
}

async function askServer(tool: 'redis8' | 'valkey9'): Promise<Feature[]> {
  const redis = await TestRedisServer.start(undefined, [], tool);
  const client = new WireClient(redis.port);
  try {
    return await featuresOf(client, await client.call('COMMAND', 'DOCS'));
  } finally {
    client.close();
    await redis.stop();
  }
}

/** Returns the features that a table lacks, without the parts of commands that it lacks. */
function findMissing(features: readonly Feature[], commands: readonly CommandSpec[]): Feature[] {
  const working = commands
    .flatMap((command) => [command, ...(command.subcommands ?? [])])
    .filter(({ docs }) => !docs.summary.startsWith('Always fails'));
  const known = new Set(
    working.flatMap(({ name, syntax }) => {
      const words = syntax.match(/(?<![\w-])[A-Z][A-Z\d_-]*(?![\w-])|[=~*$]/g) ?? [];
      return [name, ...words.map((word) => `${name} … ${word.toLowerCase()}`)];
    }),
  );
  return features.filter(({ name, parent }) => {
    return !known.has(name) && (parent === undefined || known.has(parent));
  });
}

const namesOf = (features: readonly Feature[]) => [...new Set(features.map(({ name }) => name))];
const textsOf = (set: Wire | undefined) => itemsOf(set).map(textOf).sort();
const isAfter = (a: string, b: string) => a.localeCompare(b, 'en', { numeric: true }) > 0;

describe('the command table', requires('redis8', 'valkey9'), () => {
  let redis: Feature[];
  let both: Feature[];
  before(async () => {
    redis = await askServer('redis8');
    both = [...redis, ...(await askServer('valkey9'))];
  });

  it('lacks exactly the commands and options that the manual lists', () => {
    assert.deepEqual(namesOf(findMissing(both, COMMANDS)).sort(), EXCEPTIONS.toSorted());
  });

  it('canary: a missing command and a missing option are found', () => {
    const damaged = COMMANDS.filter(({ name }) => name !== 'xnack').map((command) => {
      return { ...command, syntax: command.syntax.replace('[ENX]', '') };
    });
    const found = namesOf(findMissing(both, damaged)).filter((name) => !EXCEPTIONS.includes(name));
    assert.deepEqual(found.sort(), ['increx … enx', 'xnack']);
  });

  it('has all that applications can use in the version that INFO and HELLO report', () => {
    const forApplications = findMissing(redis, COMMANDS).filter(({ group, info, since }) => {
      const isAdministrative = textsOf(info[6]).some((each) => /^@(admin|dangerous)$/.test(each));
      // The commands of a module have the version of their module.
      return !isAdministrative && group !== 'module' && !isAfter(since, REDIS_VERSION);
    });
    assert.deepEqual(namesOf(forApplications), []);
  });

  it('has the arity, keys and categories of the data commands that Redis 7.0 lacks', () => {
    for (const command of DATA_COMMANDS.filter(({ docs }) => isAfter(docs.since, '7.0.0'))) {
      const { arity, categories, keys, name } = command;
      const { info } = both.find((each) => each.name === name) as Feature;
      const positions = keys.countAt === undefined ? [keys.first, keys.last, keys.step] : [0, 0, 0];
      assert.deepEqual(
        [[arity, ...positions].map((number) => `:${number}`), categories.toSorted()],
        [[info[1], ...info.slice(3, 6)], textsOf(info[6])],
        name,
      );
    }
  });
});

it('each exception fails, with a hint if it is unknown, and ACL rules may name it', async () => {
  const client = new TestConnection(new TestStore());
  for (const name of EXCEPTIONS.filter((each) => !each.includes('…'))) {
    const words = name.split('|').map((word) => Buffer.from(word));
    const rejection = findRejection(COMMAND_INDEX.find(words), words, true);
    if (rejection === undefined)
      assert.match(String(shown(await client.runWords(words))), /^-ERR/, name);
    else assert.match(String(shown(rejection)), /^-ERR unknown .* \(.{20,}\)$/, name);
    assert.ok(CATALOG.missing.has(name) || CATALOG.categories.has(name), name);
  }
});
