// Generates calls of every data command from the grammars in COMMAND DOCS of Redis 8 and Valkey 9,
// and damages some of them. So it covers optional arguments, and the order in which a command
// checks its arguments and its key. Where the two servers differ, either reply is right, but a call
// that follows the grammar of a server must not be rejected if that server accepts it.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { SimRandom } from '../../sim/world/sim-random.ts';
import { DATA_COMMANDS } from '../../src/redis/commands/data-commands.ts';
import { COMMANDS } from '../../src/server/resp/command-table.ts';
import { isThorough, timesOf } from '../support/inputs/test-repeats.ts';
import { startTestServer } from '../support/server/test-resp-server.ts';
import { requires } from '../support/tools.ts';
import { TestRedisServer } from './test-redis-server.ts';
import { formatWire, itemsOf, textOf, type Wire, WireClient } from './test-wire-client.ts';

const CALLS_PER_COMMAND = timesOf(6);
/** Maps a group of commands to the commands that create the key `k` for it. */
const CREATIONS: Readonly<Record<string, readonly string[]>> = {
  string: ['SET k 12'],
  bitmap: ['SET k foobar'],
  generic: ['SET k 12'],
  hash: ['HSET k a 1'],
  list: ['RPUSH k a'],
  set: ['SADD k a'],
  'sorted-set': ['ZADD k 1 a'],
  geo: ['GEOADD k 1 1 a'],
  hyperloglog: ['PFADD k a'],
  stream: ['XADD k 1 a 1', 'XGROUP CREATE k a 0'],
};
const BAD_WORDS = ['hello', '-1', '0', '', '1.5', '9223372036854775808'];
/** A call can create these keys besides `k`. */
const OTHER_KEYS = ['a', '1', ...BAD_WORDS];
/** The replies of these commands depend on the time or on the implementation. */
const UNREPEATABLE = /^(dump|object|xadd|xinfo)/;
/** MOVE and COPY write to other databases, and XIDMPRECORD accepts deleted entries on purpose. */
const SKIPPED = /^(move|copy|xidmprecord)$|help/;
/** HSETEX has the options of Valkey with the errors of Redis, so neither server has its errors. */
const NEVER_DAMAGED = 'hsetex';
const FIXED_CALLS = [
  'BITCOUNT missing a b',
  'BITCOUNT missing 0 1 hello',
  'BITCOUNT k -1 -2 hello',
  'BITCOUNT k 1',
  'BITCOUNT k -2',
  'BITPOS missing 0 a b',
  'BITPOS k 0 0 b hello',
  "EVAL return(redis.call('WAIT',1,0)) 0",
  "EVAL return(redis.call('WAITAOF',0,1,0)) 1 k",
  "EVAL return(redis.pcall('WAIT',1,-1)) 1 k",
];

function fieldOf(map: Wire | undefined, name: string): Wire | undefined {
  const items = itemsOf(map);
  return items.find((_, at) => at % 2 === 1 && textOf(items[at - 1]) === name);
}

function generateWords(argument: Wire, random: SimRandom): string[] {
  const isOptional = itemsOf(fieldOf(argument, 'flags')).includes('+optional');
  if (isOptional && random.chance(0.5)) return [];
  const token = textOf(fieldOf(argument, 'token'));
  const value = generateValue(argument, random);
  return token === '' ? value : [token, ...value];
}

function generateValue(argument: Wire, random: SimRandom): string[] {
  const parts = itemsOf(fieldOf(argument, 'arguments'));
  const name = textOf(fieldOf(argument, 'name'));
  switch (textOf(fieldOf(argument, 'type'))) {
    case 'pure-token':
      return [];
    case 'oneof':
      return generateWords(random.pick(parts), random);
    case 'block':
      return parts.flatMap((part) => generateWords(part, random));
    case 'key':
      return ['k'];
    case 'string':
      if (name === 'encoding') return ['u8'];
      if (name === 'min' || name === 'max') return [random.pick(['1', '[a'])];
      return [/id|start|stop|end|threshold|time/i.test(name) ? '1' : 'a'];
    default:
      return ['1'];
  }
}

/** Replaces, removes or appends a word. */
function damage(words: readonly string[], random: SimRandom): string[] {
  const at = random.pick([...words.keys(), words.length]);
  return words.toSpliced(at, 1, ...(random.chance(0.8) ? [random.pick(BAD_WORDS)] : []));
}

const isError = (reply: string | undefined) => /^(\*\[)?"-/.test(reply ?? '');

describe('calls from the grammars of Redis 8 and Valkey 9', requires('redis8', 'valkey9'), () => {
  const closers: (() => unknown)[] = [];
  const references: WireClient[] = [];
  let kvorum: WireClient;
  before(async () => {
    for (const tool of ['redis8', 'valkey9'] as const) {
      const redis = await TestRedisServer.start(undefined, [], tool);
      references.push(new WireClient(redis.port));
      closers.push(() => redis.stop());
    }
    const server = await startTestServer();
    kvorum = new WireClient(server.info.port);
    closers.push(() => server.close());
  });
  after(async () => {
    for (const client of [kvorum, ...references]) client.close();
    await Promise.all(closers.map((close) => close()));
  });

  /** Sends commands to Kvorum, Redis and Valkey, and returns the last reply of each. */
  function sendToAll(commands: readonly (readonly string[])[]): Promise<string[]> {
    return Promise.all(
      [kvorum, ...references].map(async (client) => {
        const replies = await Promise.all(commands.map((words) => client.call(...words)));
        return formatWire(replies.at(-1) as Wire);
      }),
    );
  }

  it('get the reply of one of them, on a missing key and on an existing key', async () => {
    const random = new SimRandom(1);
    const differences = new Set<string>();
    let usedKeys: readonly string[] = [];
    for (const { name, docs, flags } of DATA_COMMANDS.flatMap((each) => each.subcommands ?? each)) {
      const creation = CREATIONS[docs.group]?.map((line) => line.split(' '));
      if (creation === undefined || SKIPPED.test(name)) continue;
      for (const [index, reference] of references.entries()) {
        const [, description] = itemsOf(await reference.call('COMMAND', 'DOCS', name));
        const grammar = itemsOf(fieldOf(description, 'arguments'));
        for (let round = 0; grammar.length > 0 && round < CALLS_PER_COMMAND; round++) {
          const valid = grammar.flatMap((argument) => generateWords(argument, random));
          const isDamaged = round % 3 > 0 && name !== NEVER_DAMAGED;
          const hasKey = round % 2 === 0;
          const words = [...name.split('|'), ...(isDamaged ? damage(valid, random) : valid)];
          const [ours, ...theirs] = await sendToAll([
            ['DEL', 'k', ...usedKeys],
            ...(hasKey ? creation : []),
            ...(flags.includes('blocking') ? [['MULTI'], words, ['EXEC']] : [words]),
          ]);
          usedKeys = OTHER_KEYS.filter((key) => words.includes(key));
          const mustAccept = !isDamaged && !isError(theirs[index]);
          const isRight = isError(ours)
            ? !mustAccept && theirs.includes(ours as string)
            : theirs.some((each) => each === ours || (UNREPEATABLE.test(name) && !isError(each)));
          if (isRight) continue;
          const key = hasKey ? 'existing' : 'missing';
          differences.add(`${words.join(' ')} (${key}): ${ours}, not ${theirs.join(' or ')}`);
        }
      }
    }
    assert.deepEqual([...differences], []);
  });

  it('ranges of bits, and waits in scripts, have the replies of Valkey', async () => {
    for (const line of FIXED_CALLS) {
      const [ours, , valkey] = await sendToAll([['SET', 'k', 'foobar'], line.split(' ')]);
      assert.equal(ours, valkey, line);
    }
  });

  it('no command is closed to scripts that either server allows in them', async () => {
    for (const { name, flags } of COMMANDS.flatMap((each) => each.subcommands ?? each)) {
      if (!flags.includes('noscript') || flags.includes('blocking')) continue;
      const [, ...theirs] = await sendToAll([['COMMAND', 'INFO', name]]);
      for (const info of theirs) assert.match(info, /noscript|^\*\["null/, name);
    }
  });

  it('a call that Redis does not know, or with a wrong arity, is not in ACL LOG', async () => {
    const lines = [
      'ACL SETUSER reader on nopass +get ~*',
      'AUTH reader any',
      'CLIENT MAINT_NOTIFICATIONS ON',
      'CLIENT NOSUCH',
      'NOSUCH',
      'SET k',
      'AUTH default any',
      'ACL LOG',
    ];
    assert.deepEqual(await sendToAll(lines.map((line) => line.split(' '))), ['*[]', '*[]', '*[]']);
  });

  it('a consumer group has the same counter and lag after any changes', async () => {
    const random = new SimRandom(2);
    const pickNumber = () => random.pick([0, 1, 2, 3, 4, 5, 7]);
    for (let round = 0; round < timesOf(isThorough ? 100 : 40); round++) {
      const history = ['DEL s', 'XADD s 1 a 1', 'XADD s 2 a 1'];
      history.push(`XGROUP CREATE s g ${pickNumber()} ENTRIESREAD ${pickNumber() - 1}`);
      await sendToAll(history.map((line) => line.split(' ')));
      for (let step = 0; step < 10; step++) {
        const line = random.pick([
          `XADD s ${pickNumber()} a 1`,
          `XDEL s ${pickNumber()}`,
          `XTRIM s MINID ${pickNumber()}`,
          `XSETID s ${pickNumber()} ENTRIESADDED ${pickNumber()}`,
          `XSETID s ${pickNumber()} MAXDELETEDID ${pickNumber()}`,
          `XGROUP SETID s g ${pickNumber()} ENTRIESREAD ${pickNumber() - 1}`,
          'XREADGROUP GROUP g c COUNT 1 STREAMS s >',
        ]);
        history.push(line);
        const [ours, redis] = await sendToAll([line.split(' '), ['XINFO', 'GROUPS', 's']]);
        assert.equal(ours, redis, history.join(', '));
      }
    }
  });
});
