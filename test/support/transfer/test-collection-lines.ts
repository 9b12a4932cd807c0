// Describes a collection as text, from a server's replies to ordinary commands or from its parts,
// so that a test can compare the two. It shares no code with the readers of the import.

import {
  type CollectionPart,
  isProducerPart,
  type PartOf,
} from '../../../src/parts/datatypes/collection-part.ts';
import { formatId } from '../../../src/parts/datatypes/streams/stream-id.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';

type Connection = Pick<RespConnection, 'send'>;

/** Returns the type and the lines, in the order of a list and otherwise sorted. */
function describe(type: string, lines: readonly (readonly unknown[])[]): string {
  const texts = lines.map((words) => {
    return words.map((word) => (Buffer.isBuffer(word) ? word.toString('latin1') : word)).join(' ');
  });
  return `${type} ${JSON.stringify(type === 'list' ? texts : texts.sort())}`;
}

function expiryWords(ms = -1): number[] {
  return ms < 0 ? [] : [ms];
}

export function describeParts(type: string, parts: Iterable<CollectionPart>): string {
  const wordsOf = (part: Exclude<CollectionPart, PartOf<'producers' | 'message'>>): unknown[] => {
    if (part.kind === 'element') return [part.value];
    if (part.kind === 'field') return [part.field, part.value, ...expiryWords(part.expiresAt)];
    if (part.kind === 'member') return [part.member, part.score];
    if (part.kind === 'entry') return [formatId(part.id), ...part.fields];
    if (part.kind === 'state') return ['state', formatId(part.lastId), part.entriesAdded];
    if (part.kind === 'group') return ['group', part.group, formatId(part.lastId)];
    if (part.kind === 'consumer') return ['consumer', part.group, part.consumer];
    return ['pending', part.group, formatId(part.id), part.consumer, part.deliveries];
  };
  // No command lists the messages of producers, so producer-transfer.test.ts covers these parts.
  return describe(
    type,
    [...parts].flatMap((part) => (isProducerPart(part) ? [] : [wordsOf(part)])),
  );
}

/** The connection must use RESP2. */
export async function describeOnServer(connection: Connection, key: Buffer, type: string) {
  const send = async (...words: (string | number | Buffer)[]) =>
    (await connection.send(...words)) as Buffer[];
  if (type === 'list') return describe(type, inGroups(await send('LRANGE', key, 0, -1), 1));
  if (type === 'set') return describe(type, inGroups(await send('SMEMBERS', key), 1));
  if (type === 'stream') return describe(type, await streamLines(connection, key));
  if (type === 'zset') {
    const pairs = inGroups(await send('ZRANGE', key, 0, -1, 'WITHSCORES'), 2);
    return describe(
      type,
      pairs.map(([member, score]) => [member, Number(String(score).replace('inf', 'Infinity'))]),
    );
  }
  const pairs = inGroups(await send('HGETALL', key), 2);
  const fields = pairs.map(([field]) => field as Buffer);
  const times: unknown = await send('HPEXPIRETIME', key, 'FIELDS', fields.length, ...fields);
  return describe(
    type,
    pairs.map((pair, at) => [
      ...pair,
      ...expiryWords(Array.isArray(times) ? times[at] : undefined),
    ]),
  );
}

async function streamLines(connection: Connection, key: Buffer): Promise<unknown[][]> {
  const rows = async (...words: (string | number | Buffer)[]) =>
    (await connection.send(...words)) as Buffer[][];
  const field = (items: readonly unknown[], name: string) =>
    items[items.map(String).indexOf(name) + 1] as Buffer;
  const info = await rows('XINFO', 'STREAM', key);
  const lines: unknown[][] = (await rows('XRANGE', key, '-', '+')).map((entry) => entry.flat());
  lines.push(['state', field(info, 'last-generated-id'), field(info, 'entries-added')]);
  for (const each of await rows('XINFO', 'GROUPS', key)) {
    const group = field(each, 'name');
    lines.push(['group', group, field(each, 'last-delivered-id')]);
    const consumers = new Set<string>();
    for (const consumer of await rows('XINFO', 'CONSUMERS', key, group))
      consumers.add(String(field(consumer, 'name')));
    for (const [id, consumer, , deliveries] of await rows(
      'XPENDING',
      key,
      group,
      '-',
      '+',
      100_000,
    )) {
      lines.push(['pending', group, id, consumer, deliveries]);
      // An entry that XNACK has released gets the consumer with the empty name.
      consumers.add(String(consumer));
    }
    for (const consumer of consumers) lines.push(['consumer', group, consumer]);
  }
  return lines;
}

function inGroups<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: items.length / size }, (_, at) =>
    items.slice(at * size, (at + 1) * size),
  );
}
