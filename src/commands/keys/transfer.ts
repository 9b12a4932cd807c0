// Commands that transfer values between keys, keyspaces or servers: RENAME, RENAMENX, COPY, MOVE,
// DUMP, RESTORE, and RESTORE-ASKING, which a Redis Cluster node sends for MIGRATE.
//
// Two strings are two objects, which may be on different nodes. RENAME first writes the target and
// then deletes the source, so for a moment both exist, and both remain if the delete fails. A write
// to the source in between is not lost: it is moved as well. MOVE works in the same way.
//
// A command that meets a collection runs on the leader instead, and is atomic. Two keyspaces have
// different leaders, so a collection travels between them as the payload of DUMP.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { integer64 } from '../../base/integer64.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { databaseOf } from '../../protocol/keyspace.ts';
import type { LiveValue } from '../../protocol/request.ts';
import { collectionTypeOfDump, dumpOf, parseDumpedValue } from '../../rdb/dump.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { holdsCollection, KeyAccess, readErrorReply } from '../access/key-access.ts';
import { type Call, withCommand } from '../call.ts';
import { type Command, commandGroup } from '../command.ts';
import { oneKey, twoKeys } from '../key-specs.ts';
import {
  isFailedWrite,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
  writeFailedReply,
} from '../replies/error-replies.ts';
import { error, isError, OK, type Reply } from '../replies/reply.ts';
import { writtenCount } from '../strings/strings.ts';
import { commandOf } from '../transactions/run-commands.ts';
import { BAD_CHECKSUM, BAD_FORMAT, BUSY_KEY, dumpOnLeader, restoreCollection } from './dump.ts';

const NOT_UNDONE = error(
  'ERR indeterminate: another client deleted the source meanwhile, and the target may have its ' +
    'value; read the target before writing again [INDETERMINATE]',
);
const NO_SUCH_KEY = error('ERR no such key');
const SAME_KEY_ERROR = error('ERR source and destination objects are the same');
const MOVE_REFUSED = error('ERR MOVE is not allowed in cluster mode');
const IN_TRANSACTION = error(
  'ERR a transaction or script cannot use a key of another database (Send this command ' +
    'separately.) [BAD_OPTION]',
);
const TOO_BUSY = error('ERR the key changes too often to be moved: both keys exist');
const RESTORE_SYNTAX =
  'key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]';
/** Maximum number of attempts to move a source key that keeps changing. */
const ATTEMPTS_MAX = 100;

export const TRANSFER_COMMANDS: readonly Command[] = commandGroup('generic', [
  {
    name: 'rename',
    arity: 3,
    flags: 'write',
    keys: twoKeys('RW access delete', 'OW update'),
    categories: '@keyspace @write @slow',
    syntax: 'key newkey',
    summary: 'Moves a value to another key.',
    since: '1.0.0',
    run: (call) => rename(call, 'replace'),
  },
  {
    name: 'renamenx',
    arity: 3,
    flags: 'write fast',
    keys: twoKeys('RW access delete', 'OW insert'),
    categories: '@keyspace @write @fast',
    syntax: 'key newkey',
    summary: 'Moves a value to another key unless that key exists; returns 1 if moved.',
    since: '1.0.0',
    run: (call) => rename(call, 'if-absent'),
  },
  {
    name: 'copy',
    arity: -3,
    flags: 'write denyoom',
    keys: twoKeys('RO access', 'OW update'),
    categories: '@keyspace @write @slow',
    syntax: 'source destination [DB destination-db] [REPLACE]',
    summary: 'Copies a value to another key; returns 1 if copied.',
    since: '6.2.0',
    complexity: 'O(N) for a value of N bytes',
    run: copy,
  },
  {
    name: 'move',
    arity: 3,
    flags: 'write fast',
    keys: oneKey('RW access update'),
    categories: '@keyspace @write @fast',
    syntax: 'key db',
    summary: 'Moves a key to another keyspace unless it exists there; returns 1 if moved.',
    since: '1.0.0',
    complexity: 'O(N) for a value of N bytes',
    run: moveToKeyspace,
  },
  {
    name: 'dump',
    arity: 2,
    flags: 'readonly',
    keys: oneKey('RO access'),
    categories: '@keyspace @read @slow',
    tips: 'nondeterministic_output',
    syntax: 'key',
    summary: 'Serializes a value for RESTORE, in the format of Redis.',
    since: '2.6.0',
    complexity: 'O(N) for a value of N bytes',
    run: dump,
  },
  {
    name: 'restore',
    arity: -4,
    flags: 'write denyoom',
    keys: oneKey('OW update'),
    categories: '@keyspace @write @slow @dangerous',
    syntax: RESTORE_SYNTAX,
    summary: 'Sets a key from the output of DUMP, produced by Kvorum or Redis.',
    since: '2.6.0',
    complexity: 'O(N) for a value of N bytes',
    run: restore,
  },
  {
    name: 'restore-asking',
    arity: -4,
    flags: 'write denyoom asking',
    keys: oneKey('OW update'),
    categories: '@keyspace @write @slow @dangerous',
    syntax: RESTORE_SYNTAX,
    summary: 'The variant of RESTORE that a Redis Cluster node sends for MIGRATE.',
    since: '3.0.0',
    complexity: 'O(N) for a value of N bytes',
    run: restore,
  },
]);

interface Read extends LiveValue {
  readonly context: VersionVector;
}

/**
 * Reads the newest value of a key with its context. Returns undefined if the key does not exist.
 */
async function read(
  keys: KeyAccess,
  key: Buffer,
): Promise<Read | { readonly reply: Reply } | undefined> {
  const outcome = await keys.read(key);
  const reply = holdsCollection(outcome) ? undefined : readErrorReply(outcome);
  if (reply !== undefined) return { reply };
  if (outcome.kind !== 'found') return undefined;
  return { ...(outcome.values[0] as LiveValue), context: outcome.context };
}

/** The write of the target of a RENAME, and the value that the target had before the command. */
interface TargetWrite {
  readonly context: VersionVector;
  readonly original: LiveValue | undefined;
}

/**
 * The keys may have different leaders, so the target is written first, and the conditional delete
 * of the source decides: if another client changed the source in between, the target is written
 * again.
 */
async function rename(call: Call, mode: 'replace' | 'if-absent'): Promise<Reply> {
  const [, from, to] = call.args as readonly [Buffer, Buffer, Buffer];
  const onlyIfAbsent = mode === 'if-absent';
  const keys = new KeyAccess(call, 'none');
  const withCollection = onLeader((_, leaderKeys) =>
    renameOnLeader(call, leaderKeys, onlyIfAbsent),
  );
  let written: TargetWrite | undefined;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const live = await read(keys, from);
    if (live !== undefined && 'reply' in live) return live.reply;
    if (live !== undefined && from.equals(to)) return onlyIfAbsent ? 0 : OK;
    if (live === undefined || live.isCollection) {
      if (written !== undefined && !(await undo(keys, to, written))) return NOT_UNDONE;
      return live === undefined ? NO_SUCH_KEY : withCollection(call);
    }
    const { value, expiresAt, context } = live;
    const condition = written === undefined ? 'absent' : 'unchanged';
    const put = await keys.write(
      to,
      { kind: 'put', value, expiresAt },
      onlyIfAbsent ? { condition, context: written?.context } : { returnPrevious: true },
    );
    if (isFailedWrite(put)) return writeFailedReply(put);
    if (put.kind === 'condition-failed') return onlyIfAbsent ? 0 : withCollection(call);
    written = { context: put.context, original: written ? written.original : put.previous };
    const deletion = await keys.write(
      from,
      { kind: 'delete' },
      { condition: 'unchanged', context },
    );
    if (isFailedWrite(deletion)) return writeFailedReply(deletion);
    if (deletion.kind !== 'ok') continue;
    publishRename(keys, call);
    return onlyIfAbsent ? 1 : OK;
  }
  return TOO_BUSY;
}

function renameOnLeader(call: Call, keys: CollectionKeys, onlyIfAbsent: boolean): Reply {
  const [, from, to] = call.args as readonly [Buffer, Buffer, Buffer];
  if (keys.peek(from) === undefined) return NO_SUCH_KEY;
  if (onlyIfAbsent && keys.peek(to) !== undefined) return 0;
  keys.rename(from, to);
  publishRename(keys, call);
  return onlyIfAbsent ? 1 : OK;
}

function publishRename(keys: KeyAccess | CollectionKeys, { args }: Call): void {
  const [, from, to] = args as readonly [Buffer, Buffer, Buffer];
  keys.publish('new', to);
  keys.publish('rename_from', from);
  keys.publish('rename_to', to);
}

/** Restores the target after another client took the source first. Returns false on a failure. */
async function undo(keys: KeyAccess, to: Buffer, written: TargetWrite): Promise<boolean> {
  const { context, original } = written;
  const change = original
    ? ({ kind: 'put', value: original.value, expiresAt: original.expiresAt } as const)
    : ({ kind: 'delete' } as const);
  const undone = await keys.write(to, change, { condition: 'unchanged', context });
  return !isFailedWrite(undone);
}

async function copy(call: Call): Promise<Reply> {
  const { args } = call;
  const [, from, to] = args as readonly [Buffer, Buffer, Buffer];
  let { keyspace } = call;
  let replaces = false;
  for (let at = 3; at < args.length; at++) {
    const word = (args[at] as Buffer).toString('latin1').toLowerCase();
    if (word === 'replace') replaces = true;
    else if (word === 'db' && at + 1 < args.length) {
      const parsed = parseKeyspace(call, args[++at]);
      if (typeof parsed !== 'number') return parsed.refused;
      keyspace = parsed;
    } else return SYNTAX_ERROR;
  }
  if (keyspace === call.keyspace && from.equals(to)) return SAME_KEY_ERROR;
  const live = await read(new KeyAccess(call), from);
  if (live === undefined) return 0;
  if ('reply' in live) return live.reply;
  if (live.isCollection && keyspace === call.keyspace) {
    return onLeader((_, keys) => {
      if (keys.peek(from) === undefined || (!replaces && keys.peek(to) !== undefined)) return 0;
      keys.copy(from, to);
      keys.publish('new', to);
      keys.publish('copy_to', to);
      return 1;
    })(call);
  }
  const copied = await writeCopy(call, live, { keyspace, key: to, replaces });
  if (copied === 1) new KeyAccess({ ...call, keyspace }).publish('copy_to', to);
  return copied;
}

function parseKeyspace(
  { environment }: Call,
  word: Buffer | undefined,
): KeyspaceNumber | { refused: Reply } {
  const number = integer64(word);
  if (number === undefined) return { refused: NOT_AN_INTEGER };
  const found = environment.node.keyspaces.find((each) => BigInt(databaseOf(each)) === number);
  return found?.number ?? { refused: error('ERR DB index is out of range') };
}

interface Target {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly replaces: boolean;
}

/** Copies the command's first key, whose value is `live`. Returns 1, 0 or an error. */
async function writeCopy(call: Call, live: LiveValue, target: Target): Promise<Reply> {
  const { keyspace, key, replaces } = target;
  const { value, expiresAt } = live;
  if (call.transaction !== undefined && keyspace !== call.keyspace) return IN_TRANSACTION;
  if (!live.isCollection) {
    const keys = new KeyAccess({ ...call, keyspace }, 'none');
    const options = replaces ? {} : ({ condition: 'absent' } as const);
    const put = await keys.write(key, { kind: 'put', value, expiresAt }, options);
    if (put.kind === 'ok') keys.publish('new', key);
    return writtenCount(put);
  }
  const payload = await dumpKey(call, call.args[1] as Buffer);
  if (!Buffer.isBuffer(payload)) return payload ?? 0;
  const words = [key, String(expiresAt), payload, 'ABSTTL', ...(replaces ? ['REPLACE'] : [])];
  const reply = await restore(callOf({ ...call, keyspace }, 'restore', words));
  if (!isError(reply)) return 1;
  return reply.text.startsWith('BUSYKEY') ? 0 : reply;
}

async function moveToKeyspace(call: Call): Promise<Reply> {
  const [, key, word] = call.args as readonly [Buffer, Buffer, Buffer];
  if (call.environment.isSingleSlot) return MOVE_REFUSED;
  const keyspace = parseKeyspace(call, word);
  if (typeof keyspace !== 'number') return keyspace.refused;
  if (keyspace === call.keyspace) return SAME_KEY_ERROR;
  const source = new KeyAccess(call, 'none');
  const target = new KeyAccess({ ...call, keyspace }, 'none');
  let isCopied = false;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const live = await read(source, key);
    if (live === undefined) {
      return isCopied && isFailedWrite(await target.write(key, { kind: 'delete' }))
        ? NOT_UNDONE
        : 0;
    }
    if ('reply' in live) return live.reply;
    const copied = await writeCopy(call, live, { keyspace, key, replaces: isCopied });
    if (copied === 0 && isCopied) continue;
    if (copied !== 1) return copied;
    isCopied = true;
    const unchanged = { condition: 'unchanged', context: live.context } as const;
    const deletion = await source.write(key, { kind: 'delete' }, unchanged);
    if (isFailedWrite(deletion)) return writeFailedReply(deletion);
    if (deletion.kind !== 'ok') continue;
    source.publish('move_from', key);
    target.publish('move_to', key);
    return 1;
  }
  return TOO_BUSY;
}

/** Returns a call of another command, on behalf of the same client. */
function callOf(call: Call, name: string, words: readonly (string | Buffer)[]): Call {
  const args = [name, ...words].map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(word)));
  return withCommand(call, commandOf(call.environment, args), args);
}

/** Returns the reply of DUMP for a key. */
export function dumpKey(call: Call, key: Buffer): Promise<Reply> {
  return dump(callOf(call, 'dump', [key]));
}

async function dump(call: Call): Promise<Reply> {
  const live = await read(new KeyAccess(call), call.args[1] as Buffer);
  if (live === undefined || 'reply' in live) return live?.reply ?? null;
  return live.isCollection ? dumpOnLeader(call) : dumpOf(live.value);
}

async function restore(call: Call): Promise<Reply> {
  const { args, environment } = call;
  const [, key, ttl, payload] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  const options = parseRestoreOptions(args.slice(4));
  if ('refused' in options) return options.refused;
  const { replaces } = options;
  const keys = new KeyAccess(call, 'restore');
  // Redis checks for the key before it validates the other arguments.
  const refuse = async (reply: Reply) => {
    const live = replaces ? undefined : await read(keys, key);
    return live === undefined ? reply : 'value' in live ? BUSY_KEY : live.reply;
  };
  const ms = Number(integer64(ttl));
  if (Number.isNaN(ms)) return refuse(NOT_AN_INTEGER);
  if (ms < 0) return refuse(error('ERR Invalid TTL value, must be >= 0'));
  const at = ms === 0 || options.isAbsolute ? ms : call.keys.nowMs() + ms;
  const expiresAt = Math.min(at, Number.MAX_SAFE_INTEGER);
  const type = collectionTypeOfDump(payload);
  if (type !== undefined) {
    return onLeader((_, leaderKeys) =>
      restoreCollection(call, leaderKeys, { type, replaces, expiresAt }),
    )(call);
  }
  const { valueBytesMax } = environment.limits;
  const value = parseDumpedValue(payload, valueBytesMax);
  if (value === 'size') {
    const hint = 'split it over several keys';
    return refuse(
      error(`ERR value is larger than ${valueBytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`),
    );
  }
  if (typeof value === 'string') return refuse(value === 'seal' ? BAD_CHECKSUM : BAD_FORMAT);
  const writeOptions = replaces ? {} : ({ condition: 'absent' } as const);
  const outcome = await keys.write(key, { kind: 'put', value, expiresAt }, writeOptions);
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? OK : BUSY_KEY;
}

/** Parses the options of RESTORE. IDLETIME and FREQ are validated as in Redis, and then ignored. */
function parseRestoreOptions(
  words: readonly Buffer[],
): { readonly replaces: boolean; readonly isAbsolute: boolean } | { readonly refused: Reply } {
  const seenOptions = new Set<string>();
  for (let at = 0; at < words.length; at++) {
    const word = (words[at] as Buffer).toString('latin1').toLowerCase();
    seenOptions.add(word);
    if (word === 'replace' || word === 'absttl') continue;
    const isAccessOption = word === 'idletime' || word === 'freq';
    if (
      !isAccessOption ||
      at + 1 === words.length ||
      (seenOptions.has('idletime') && seenOptions.has('freq'))
    ) {
      return { refused: SYNTAX_ERROR };
    }
    const number = integer64(words[++at]);
    if (number === undefined) return { refused: NOT_AN_INTEGER };
    if (word === 'idletime' && number < 0n) {
      return { refused: error('ERR Invalid IDLETIME value, must be >= 0') };
    }
    if (word === 'freq' && (number < 0n || number > 255n)) {
      return { refused: error('ERR Invalid FREQ value, must be >= 0 and <= 255') };
    }
  }
  return { replaces: seenOptions.has('replace'), isAbsolute: seenOptions.has('absttl') };
}
