// Generates writes of all types for a followed server, and compares the server with its copy. The
// comparison uses ordinary commands, and shares no code with `kvorum import --check`.

import { deepEqual } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { Choices } from '../../differential/test-choices.ts';
import { until } from '../until.ts';
import { type Listing, listServer } from './test-source-server.ts';

/**
 * S, L, E, H, Z, X and P are keys for a string, list, set, hash, sorted set, stream and
 * HyperLogLog. K is a key of any one type. A server rejects the commands that it does not have.
 */
const WITHIN_DATABASE = `
  SET S V|SET S V NX|SET S V XX GET|SET S V KEEPTTL|SET S V PX T|SET S V PXAT 1|SET S V IFEQ V PX T
  SET S V EXAT 4102444800|SETNX S V|PSETEX S T V|SETEX S 300 V|GETSET S V|MSET S V S V
  MSETNX S V S V|MSETEX 2 S V S V PX T|MSETEX 1 S V XX KEEPTTL|INCR S|DECRBY S N|INCRBYFLOAT S 0.1
  INCREX S BYINT N PX T|APPEND S V|SETRANGE S N V|SETBIT S N 1|BITFIELD S INCRBY u8 N 1
  BITOP XOR S S S|GETDEL S|DELEX S IFEQ V|DELIFEQ S V|GETEX S PX T|GETEX S PERSIST
  DEL K|UNLINK K|PEXPIRE K T|PEXPIRE K T GT|PEXPIRE K T LT|EXPIRE K 300 NX|PERSIST K
  EXPIREAT K 4102444800|RENAME K K|RENAMENX K K|COPY K K REPLACE|EVAL RESTORING 2 K K T
  RPUSH L V V V|LPUSH L V V|LPOP L|RPOP L 2|LREM L 1 V|LTRIM L 1 -1|LMOVE L L LEFT RIGHT|LSET L 0 V
  LMPOP 2 L L LEFT COUNT 2|LINSERT L BEFORE V V|SORT E ALPHA STORE L|EVAL POPPING 2 E L
  SADD E V V|SADD E N V|SREM E V|SPOP E|SPOP E 2|SMOVE E E V|SINTERSTORE E E E|SUNIONSTORE E E E
  HSET H V V V V|HDEL H V|HINCRBY H V N|HINCRBYFLOAT H V 0.1|HSETEX H PX T FIELDS 2 V V N V
  HSETEX H FNX PX T FIELDS 1 V V|HSETEX H KEEPTTL FIELDS 1 V V|HGETDEL H FIELDS 1 V
  HPEXPIRE H T FIELDS 2 V N|HPEXPIRE H T C FIELDS 3 1 x ex|HEXPIRE H 0 FIELDS 1 V
  HEXPIREAT H 4102444800 C FIELDS 2 1 x|HPERSIST H FIELDS 1 V|HGETEX H PX T FIELDS 1 V
  HGETEX H PERSIST FIELDS 1 V|HSETNX H V V
  ZADD Z N V N V|ZADD Z GT N V|ZINCRBY Z 0.1 V|ZREM Z V|ZPOPMIN Z|ZMPOP 1 Z MAX|ZUNIONSTORE Z 2 Z Z
  ZRANGESTORE Z Z 0 1|GEOADD Z 1 2 V|PFADD P V N|PFMERGE P P|PFCOUNT P|PUBLISH V V
  XADD X * V V|XADD X I V V|XADD X MAXLEN ~ N LIMIT 200 * V V|XADD X NOMKSTREAM MINID ~ N * V V
  XADD X IDMP V N * V V|XADD X IDMPAUTO V * V V|XTRIM X MAXLEN N|XTRIM X MINID ~ N LIMIT 9|XDEL X I
  XGROUP CREATE X G 0 MKSTREAM|XGROUP CREATE X G $|XGROUP SETID X G 0|XGROUP DELCONSUMER X G V
  EVAL READING 1 X G V|XREADGROUP GROUP G V NOACK COUNT 1 STREAMS X >
  EVAL PENDING 1 X G XACK|EVAL PENDING 1 X G XCLAIM ex 0|EVAL PENDING 1 X G XACKDEL IDS 1
  EVAL CLAIMING 1 X G|XDELEX X DELREF IDS 1 I|XTRIM X MAXLEN 1 ACKED`;
const ACROSS_DATABASES = 'SELECT D|MOVE K D|COPY K K DB D REPLACE';

export const DATABASES = ['0', '1', '7'];
const SHORT_TTL_MS_MAX = 150;
/**
 * With this margin, the generated expiries of five minutes are postponed, and later ones are not.
 */
export const EXPIRY_MARGIN_MS = 600_000;

const TYPES = ['S', 'L', 'E', 'H', 'Z', 'X', 'P'];
const WORDS: Readonly<Record<string, readonly string[]>> = {
  V: ['1', '42', 'x', 'ex', 'fields', '\r\n'],
  N: ['0', '2', '3', '13', '200'],
  T: ['2', `${SHORT_TTL_MS_MAX}`, '300000', '400000', '600500', '90000000'],
  C: ['NX', 'XX', 'GT', 'LT'],
  I: ['1-1', '2-1', '5-0'],
  G: ['g', 'h'],
  D: DATABASES,
  RESTORING: ["redis.call('RESTORE', KEYS[2], ARGV[1], redis.call('DUMP', KEYS[1]), 'REPLACE')"],
  POPPING: ["redis.call('RPUSH', KEYS[2], redis.call('SPOP', KEYS[1]), redis.call('TIME')[2])"],
  // Redis does not replicate a consumer that a command creates without giving it an entry.
  READING: [
    `redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], ARGV[1], ARGV[2])
    redis.call('XREADGROUP', 'GROUP', ARGV[1], ARGV[2], 'COUNT', 2, 'STREAMS', KEYS[1], '>')`,
  ],
  CLAIMING: [
    `redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], ARGV[1], 'ex')
    redis.call('XAUTOCLAIM', KEYS[1], ARGV[1], 'ex', 0, 0)`,
  ],
  PENDING: [
    `redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], ARGV[1], 'ex')
    ARGV[#ARGV + 1] = redis.call('XPENDING', KEYS[1], ARGV[1], '-', '+', 1)[1][1]
    redis.call(ARGV[2], KEYS[1], ARGV[1], unpack(ARGV, 3))`,
  ],
};

export class GeneratedWrites {
  readonly #choices: Choices;
  readonly #tag: string;
  readonly #templates: readonly string[];

  /** With a hash tag, all keys are in one slot of database 0, as a cluster needs. */
  constructor(seed: number, tag = '') {
    this.#choices = new Choices(seed);
    this.#tag = tag;
    const text = tag === '' ? `${WITHIN_DATABASE}|${ACROSS_DATABASES}` : WITHIN_DATABASE;
    this.#templates = text.trim().split(/\||\n */);
  }

  /**
   * Sends writes, and counts them in keys that nothing overwrites, so a lost write always shows.
   */
  async send(connection: RespConnection, count: number): Promise<void> {
    const commands: string[][] = [];
    while (commands.length < count) {
      const counting = ['INCR', `${this.#tag}count`];
      if (this.#choices.oneIn(8)) {
        commands.push(['MULTI'], this.#generate(), this.#generate(), counting, ['EXEC']);
      } else commands.push(this.#generate(), counting);
    }
    commands.push(['SELECT', '0']);
    await Promise.all(commands.map((words) => connection.sendWords(words)));
  }

  #generate(): string[] {
    const choices = this.#choices;
    const anyType = choices.pick(TYPES);
    const fill = (word: string) => {
      const type = word === 'K' ? anyType : word;
      if (TYPES.includes(type)) return `${this.#tag}${type}${choices.below(3)}`;
      return choices.pick(WORDS[word] ?? [word]);
    };
    return choices.pick(this.#templates).split(' ').map(fill);
  }
}

/** Waits until the copy has all earlier writes to database 0. */
export async function untilApplied(source: RespConnection, copy: RespConnection, tag = '') {
  const value = randomUUID();
  await source.send('SET', `${tag}applied`, value);
  await until('the write is applied', async () => {
    return String(await copy.send('GET', `${tag}applied`)) === value;
  });
}

/** Asserts that the copy equals the primaries of a source, once the short expiries have passed. */
export async function assertEqualData(
  primaries: readonly RespConnection[],
  copy: RespConnection,
): Promise<void> {
  const quietAtMs = Date.now() + SHORT_TTL_MS_MAX;
  await until('the short expiries have passed', () => Date.now() > quietAtMs);
  const expected: Listing = {};
  for (const primary of primaries) {
    Object.assign(expected, await listServer(primary, primaries.length > 1 ? ['0'] : DATABASES));
  }
  // Redis lists a hash whose fields have all expired until it has removed them.
  const live = Object.entries(expected).filter(
    ([, content]) => !/^(hash \[\]@|none$)/.test(content),
  );
  deepEqual(await listServer(copy, DATABASES), Object.fromEntries(live));
}
