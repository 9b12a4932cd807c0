// What the stream commands share: ids as arguments, opening streams and groups, and entries as
// replies.

import type { Collection } from '../../../parts/datatypes/collection.ts';
import { type ConsumerGroup, findGroup } from '../../../parts/datatypes/streams/consumer-groups.ts';
import {
  formatId,
  MAX_ID,
  MIN_ID,
  PART_MAX,
  parseId,
  type StreamId,
} from '../../../parts/datatypes/streams/stream-id.ts';
import {
  type IdRange,
  Stream,
  type StreamEntry,
} from '../../../parts/datatypes/streams/streams.ts';
import { type CollectionKeys, throwReply } from '../access/collection-keys.ts';
import { fail, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import type { Elements } from '../replies/elements-reply.ts';
import { wrongSubcommandReply } from '../replies/error-replies.ts';
import { errorWithBytes, type Reply } from '../replies/reply.ts';

const EXCLUSIVE = 0x28;
/** Errors echo at most this much of an argument. */
const ECHOED_BYTES_MAX = 4_096;

export function parseStrictId(word: Buffer | undefined, missingSequence = 0n): StreamId {
  const id = word && parseId(word, missingSequence);
  return id ?? fail('Invalid stream ID specified as stream command argument');
}

/** Also accepts `-` and `+` for the lowest and the highest id. */
export function parseIdOrEnd(word: Buffer, missingSequence = 0n): StreamId {
  const symbol = word.length === 1 ? optionOf(word) : '';
  return symbol === '-' ? MIN_ID : symbol === '+' ? MAX_ID : parseStrictId(word, missingSequence);
}

/** Returns the first id of a range, whose start is excluded if it begins with `(`. */
export function parseRangeStart(word: Buffer): StreamId {
  if (word.length < 2 || word[0] !== EXCLUSIVE) return parseIdOrEnd(word);
  const id = parseStrictId(word.subarray(1));
  return id === MAX_ID ? fail('invalid start ID for the interval') : id + 1n;
}

export function parseRangeEnd(word: Buffer): StreamId {
  if (word.length < 2 || word[0] !== EXCLUSIVE) return parseIdOrEnd(word, PART_MAX);
  const id = parseStrictId(word.subarray(1), PART_MAX);
  return id === MIN_ID ? fail('invalid end ID for the interval') : id - 1n;
}

export function streamOf({ environment }: Call, collection: Collection): Stream {
  return new Stream(collection, environment.settings.encodingLimits);
}

export function readStream(call: Call, keys: CollectionKeys, key: Buffer): Stream | undefined {
  const collection = keys.read(key, 'stream');
  return collection && streamOf(call, collection);
}

export function updateStream(call: Call, keys: CollectionKeys, key: Buffer): Stream | undefined {
  const collection = keys.update(key, 'stream');
  return collection && streamOf(call, collection);
}

/** Returns the group that the second argument names, in the stream that the first names. */
export function requireGroup(call: Call, keys: CollectionKeys): ConsumerGroup {
  const [, key, name] = call.args as [Buffer, Buffer, Buffer];
  const stream = readStream(call, keys, key);
  return (stream && findGroup(stream, name)) ?? failNoKeyOrGroup({ key, name });
}

interface GroupName {
  readonly key: Buffer;
  readonly name: Buffer;
}

export function failNoKeyOrGroup({ key, name }: GroupName, suffix = ''): never {
  const what = `No such key '${echo(key)}' or consumer group '${echo(name)}'${suffix}`;
  return throwReply(errorWithBytes(`NOGROUP ${what}`));
}

export function failNoGroup({ key, name }: GroupName): never {
  const what = `No such consumer group '${echo(name)}' for key name '${echo(key)}'`;
  return throwReply(errorWithBytes(`NOGROUP ${what}`));
}

export function failSubcommand({ args }: Call): never {
  return throwReply(wrongSubcommandReply(args));
}

/** Returns an argument as Redis shows it in an error: up to its first zero byte. */
export function echo(word: Buffer | undefined): string {
  return word?.toString('latin1', 0, ECHOED_BYTES_MAX).split('\0', 1)[0] ?? '';
}

/** Describes the entries of a range for elementsReply(). */
export function entriesOf(stream: Stream, range: IdRange, isReversed = false): Elements {
  const { count, slice } = stream.select(range, isReversed);
  return { shape: 'array', count, slice: (start, end) => slice(start, end).map(entryReply) };
}

export function entryReply({ id, words }: StreamEntry): Reply {
  return [formatId(id), words];
}
