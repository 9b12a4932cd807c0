// Commands that transfer values between keys or servers: RENAME, RENAMENX, COPY, DUMP, RESTORE, and
// RESTORE-ASKING, which a Redis Cluster node sends for MIGRATE.
//
// Two keys are two objects, which may be on different nodes. RENAME first writes the target and
// then deletes the source, so for a moment both exist, and both remain if the delete fails. A write
// to the source in between is not lost: it is moved as well.

import { integer64 } from '../../../base/integer64.ts';
import type { Keyspace, LiveValue, VersionVector } from '../../../node/store.ts';
import { dumpOf, parseDumpedValue } from '../../../rdb/dump.ts';
import { isFailedWrite, writeFailedReply } from '../protocol/error-replies.ts';
import { error, isError, OK, type Reply } from '../protocol/reply.ts';
import { type Call, commandGroup, oneKey, twoKeys } from '../session/command.ts';
import { KeyAccess, NOT_AN_INTEGER, readErrorReply, SYNTAX_ERROR } from './key-access.ts';

const NOT_UNDONE = error(
  'ERR indeterminate: another client deleted the source meanwhile, and the target may have its ' +
    'value; read the target before writing again [INDETERMINATE]',
);
const NO_SUCH_KEY = error('ERR no such key');
const SAME_KEY_ERROR = error('ERR source and destination objects are the same');
const BUSY_KEY_ERROR = error('BUSYKEY Target key name already exists.');
const BAD_CHECKSUM = error('ERR DUMP payload version or checksum are wrong');
const NOT_A_STRING = error('ERR Bad data format (only strings can be restored)');
const RESTORE_SYNTAX =
  'key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]';
/** Maximum number of attempts to move a source key that keeps changing. */
const ATTEMPTS_MAX = 100;

export const TRANSFER_COMMANDS = commandGroup('generic', [
  {
    name: 'rename',
    arity: 3,
    flags: 'write',
    keys: twoKeys('RW access delete', 'OW update'),
    categories: '@keyspace @write @slow',
    syntax: 'key newkey',
    summary: 'Moves a value to another key.',
    since: '1.0.0',
    async run(call) {
      const moved = await move(call, false);
      return typeof moved === 'number' ? OK : moved;
    },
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
    run: (call) => move(call, true),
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
    async run(call) {
      const live = await read(new KeyAccess(call), call.args[1] as Buffer);
      return live === undefined ? null : 'value' in live ? dumpOf(live.value) : live.reply;
    },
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
  const reply = readErrorReply(outcome);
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
 * Returns 1 if the value was moved, or 0 if the target exists and must not be overwritten. The keys
 * may have different leaders, so the target is written first, and the conditional delete of the
 * source decides: if another client changed the source in between, the target is written again.
 */
async function move(call: Call, onlyIfAbsent: boolean): Promise<Reply> {
  const [, from, to] = call.args as readonly [Buffer, Buffer, Buffer];
  const keys = new KeyAccess(call, call.session.keyspace, 'none');
  let written: TargetWrite | undefined;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const live = await read(keys, from);
    if (live === undefined) return written === undefined ? NO_SUCH_KEY : undo(keys, to, written);
    if ('reply' in live) return live.reply;
    if (from.equals(to)) return onlyIfAbsent ? 0 : 1;
    const { value, expiresAt, context } = live;
    const condition = written === undefined ? 'absent' : 'unchanged';
    const put = await keys.write(
      to,
      { kind: 'put', value, expiresAt },
      onlyIfAbsent ? { condition, context: written?.context } : { returnPrevious: true },
    );
    if (isFailedWrite(put)) return writeFailedReply(put);
    if (put.kind === 'condition-failed') return 0;
    written = { context: put.context, original: written ? written.original : put.previous };
    const deletion = await keys.write(
      from,
      { kind: 'delete' },
      { condition: 'unchanged', context },
    );
    if (isFailedWrite(deletion)) return writeFailedReply(deletion);
    if (deletion.kind !== 'ok') continue;
    keys.publish('new', to);
    keys.publish('rename_from', from);
    keys.publish('rename_to', to);
    return 1;
  }
  return error('ERR the key changes too often to be moved: both keys exist');
}

/** Restores the target's previous state, after another client deleted or moved the source first. */
async function undo(keys: KeyAccess, to: Buffer, written: TargetWrite): Promise<Reply> {
  const { context, original } = written;
  const change = original
    ? ({ kind: 'put', value: original.value, expiresAt: original.expiresAt } as const)
    : ({ kind: 'delete' } as const);
  const undone = await keys.write(to, change, { condition: 'unchanged', context });
  return isFailedWrite(undone) ? NOT_UNDONE : NO_SUCH_KEY;
}

async function copy(call: Call): Promise<Reply> {
  const { args, session } = call;
  const [, from, to] = args as readonly [Buffer, Buffer, Buffer];
  let keyspace = session.keyspace;
  let replaces = false;
  for (let at = 3; at < args.length; at++) {
    const word = (args[at] as Buffer).toString('latin1').toLowerCase();
    if (word === 'replace') replaces = true;
    else if (word === 'db' && at + 1 < args.length) {
      const number = integer64(args[++at]);
      if (number === undefined) return NOT_AN_INTEGER;
      const hasNumber = (each: Keyspace) => BigInt(each.number) === number;
      const found = call.store.keyspaces.find(hasNumber);
      if (found === undefined) return error('ERR DB index is out of range');
      keyspace = found.number;
    } else return SYNTAX_ERROR;
  }
  if (keyspace === session.keyspace && from.equals(to)) return SAME_KEY_ERROR;
  const targets = new KeyAccess(call, keyspace, 'copy_to');
  const live = await read(new KeyAccess(call), from);
  if (live === undefined) return 0;
  if ('reply' in live) return live.reply;
  const { value, expiresAt } = live;
  const writeOptions = replaces ? {} : ({ condition: 'absent' } as const);
  const put = await targets.write(to, { kind: 'put', value, expiresAt }, writeOptions);
  if (isFailedWrite(put)) return writeFailedReply(put);
  return put.kind === 'ok' ? 1 : 0;
}

async function restore(call: Call): Promise<Reply> {
  const { args, store } = call;
  const [, key, ttl, dump] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  const options = parseRestoreOptions(args.slice(4));
  if ('refused' in options) return options.refused;
  const keys = new KeyAccess(call, call.session.keyspace, 'restore');
  const value = restoredValue(ttl, dump, call.server.limits.valueBytesMax);
  if (isError(value)) {
    // Redis checks for the key before it validates the payload.
    const live = options.replaces ? undefined : await read(keys, key);
    return live === undefined ? value : 'value' in live ? BUSY_KEY_ERROR : live.reply;
  }
  const ms = Number(integer64(ttl));
  const at = ms === 0 || options.isAbsolute ? ms : store.wallMs() + ms;
  const expiresAt = Math.min(at, Number.MAX_SAFE_INTEGER);
  const writeOptions = options.replaces ? {} : ({ condition: 'absent' } as const);
  const change = { kind: 'put', value, expiresAt } as const;
  const outcome = await keys.write(key, change, writeOptions);
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? OK : BUSY_KEY_ERROR;
}

function restoredValue(
  ttl: Buffer,
  dump: Buffer,
  bytesMax: number,
): Buffer | Extract<Reply, { kind: 'error' }> {
  const ms = integer64(ttl);
  const refused = (reply: Reply) => reply as Extract<Reply, { kind: 'error' }>;
  if (ms === undefined) return refused(NOT_AN_INTEGER);
  if (ms < 0n) return refused(error('ERR Invalid TTL value, must be >= 0'));
  const value = parseDumpedValue(dump, bytesMax);
  if (typeof value !== 'string') return value;
  if (value === 'size') {
    const hint = 'split it over several keys';
    return refused(error(`ERR value is larger than ${bytesMax} bytes (${hint}) [VALUE_TOO_LARGE]`));
  }
  return refused(value === 'seal' ? BAD_CHECKSUM : NOT_A_STRING);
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
