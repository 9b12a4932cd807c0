// One small and one large collection of each type, and a way to read any collection in a form that
// can be compared between servers.

import { ReplyError, type RespValue } from '../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';

export type Word = string | Buffer | number;

export interface Sample {
  readonly key: string;
  readonly type: 'hash' | 'set' | 'zset' | 'list' | 'stream';
  readonly size: number;
}

const TYPES = ['hash', 'set', 'zset', 'list', 'stream'] as const;
/** The small size fits into the head. The large size needs inner pages. */
const SIZES = [3, 1_500];
/** Every 500th element is so long that it gets a page of its own. */
const LONG_ELEMENT_BYTES = 3_000;

export const SAMPLES: readonly Sample[] = TYPES.flatMap((type) => {
  return SIZES.map((size) => ({ key: `${type}:${size}`, type, size }));
});

/** Sends a command. Returns its reply with text instead of bytes, and rejects with an error. */
export async function call(connection: RespConnection, ...words: Word[]): Promise<unknown> {
  return decodeReply(await connection.sendWords(words));
}

export function decodeReply(reply: RespValue): unknown {
  if (reply instanceof ReplyError) throw new Error(reply.text);
  if (Array.isArray(reply)) return reply.map(decodeReply);
  return Buffer.isBuffer(reply) ? reply.toString('latin1') : reply;
}

export async function writeSample(connection: RespConnection, sample: Sample): Promise<void> {
  await Promise.all(listWrites(sample).map((words) => call(connection, ...words)));
}

function listWrites({ key, type, size }: Sample): Word[][] {
  const elements = Array.from({ length: size }, (_, index) => {
    return `element ${index}`.padEnd(index % 500 === 499 ? LONG_ELEMENT_BYTES : 20, '.');
  });
  if (type === 'hash') return [['HSET', key, ...elements.flatMap((each, index) => [index, each])]];
  if (type === 'zset') return [['ZADD', key, ...elements.flatMap((each, index) => [index, each])]];
  if (type !== 'stream') return [[type === 'set' ? 'SADD' : 'RPUSH', key, ...elements]];
  return [
    ...elements.map((each, index) => ['XADD', key, `${index + 1}-0`, 'field', each]),
    ['XGROUP', 'CREATE', key, 'group', '0'],
    ['XREADGROUP', 'GROUP', 'group', 'ann', 'COUNT', Math.ceil(size / 2), 'STREAMS', key, '>'],
  ];
}

/** Returns the type and the elements of a key, in an order that does not depend on the server. */
export async function readCollection(connection: RespConnection, key: string): Promise<unknown[]> {
  const read = async (...words: Word[]) => (await call(connection, ...words)) as string[];
  const type = await call(connection, 'TYPE', key);
  if (type === 'list') return [type, await read('LRANGE', key, 0, -1)];
  if (type === 'zset') return [type, await read('ZRANGE', key, 0, -1, 'WITHSCORES')];
  if (type === 'set') return [type, (await read('SMEMBERS', key)).sort()];
  if (type === 'stream') {
    return [type, await read('XRANGE', key, '-', '+'), await read('XPENDING', key, 'group')];
  }
  if (type !== 'hash') return [type];
  const words = await read('HGETALL', key);
  return [type, words.flatMap((word, i) => (i % 2 ? `${words[i - 1]}=${word}` : [])).sort()];
}
