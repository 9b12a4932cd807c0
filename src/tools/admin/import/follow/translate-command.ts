// Translates a replicated command within one database into commands for the cluster. Most stay as
// they are, because a primary replicates effects: SREM for SPOP, XCLAIM for XREADGROUP, the writes
// of a script. The exceptions are expiries, and forms that Redis accepts only from its primary.

import { COLLECTION_TRAITS } from '../../../../base/data-types.ts';
import { badOption } from '../../../../base/errors.ts';
import { type CollectionPart, fieldPart } from '../../../../parts/datatypes/collection-part.ts';
import { FIELD_EXPIRY_MAX } from '../../../../parts/datatypes/expiring-fields.ts';
import { finish } from '../../../../parts/datatypes/steps.ts';
import {
  collectionTypeOfDump,
  dumpOfCollection,
  parseDumpedCollection,
} from '../../../../parts/rdb/dump.ts';
import { CommandIndex } from '../../../../redis/commands/command-index.ts';
import { DATA_COMMANDS } from '../../../../redis/commands/data-commands.ts';
import type { Word } from '../../../client/executor.ts';
import { ARGUMENT_BYTES_MAX, clampExpiry } from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { LoggedCommand } from '../files/logged-command.ts';
import { type ExpiringItem, type ExpirySchedule, POSTPONEMENT_MS } from './expiry-schedule.ts';
import { reshardingError } from './interruptions.ts';

export type Words = readonly Word[];

interface Context {
  readonly keyspace: string;
  readonly schedule: ExpirySchedule;
}

type Translator = (command: LoggedCommand, context: Context) => Words[];

const COMMANDS = new CommandIndex(DATA_COMMANDS);
const TIME_OPTION = /^[ep]x(at)?$/;

/**
 * HPEXPIREAT with GT or LT, for a field whose expiry may be postponed. ARGV has the field, the
 * condition, the true time and the time to store.
 */
const EXPIRE_FIELD_IF = `
local old = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[1])[1]
local new = tonumber(ARGV[3])
if old < 0 then old = math.huge
elseif old > ${POSTPONEMENT_MS} then old = old - ${POSTPONEMENT_MS} end
if (ARGV[2] == 'gt' and new > old) or (ARGV[2] == 'lt' and new < old) then
  redis.call('HPEXPIREAT', KEYS[1], ARGV[4], 'FIELDS', 1, ARGV[1])
end`;
/** It may fail because of an earlier record, which the source drops without replicating that. */
const RECORD_MESSAGE = "redis.pcall('XIDMPRECORD', KEYS[1], unpack(ARGV))";

const TRANSLATORS = new Map<string, Translator>([
  ['set', translateSet],
  ['msetex', translateMsetex],
  ['pexpireat', translateExpiry],
  ['hsetex', translateHsetex],
  ['hpexpireat', translateFieldExpiry],
  ['restore', translateRestore],
  ['rename', translateCopy],
  ['renamenx', translateCopy],
  ['copy', translateCopy],
  ['xadd', translateStreamOptions],
  ['xtrim', translateStreamOptions],
  ['xidmprecord', ({ words }) => [['EVAL', RECORD_MESSAGE, 1, ...words.slice(1)]]],
]);
const RESHARDING_COMMANDS = new Set(['restore-asking', 'cluster', 'trimslots', 'sflush']);

/** Also records the command's expiries in the schedule. Throws BAD_OPTION or BAD_BYTES. */
export function translateCommand(command: LoggedCommand, context: Context): Words[] {
  const { name, words } = command;
  const translator = TRANSLATORS.get(name);
  if (translator !== undefined) return translator(command, context);
  if (RESHARDING_COMMANDS.has(name)) throw reshardingError(`it has sent ${name.toUpperCase()}`);
  if (COMMANDS.find(words).kind === 'command') return [words];
  throw badOption(
    `the source has run ${describeCommand(words)}, a command that Kvorum does not have`,
    'Move such keys to another server and start again. To leave them out, stop the writers and ' +
      'import with --mirror --skip-unsupported instead of --follow.',
  );
}

/** Returns the name of a command and its first argument, which is usually the key. */
export function describeCommand(words: Words): string {
  const show = (word: Word) => (Buffer.isBuffer(word) ? excerpt(word) : word);
  return words.slice(0, 2).map(show).join(' ');
}

export function expiryCommand({ key, field }: ExpiringItem, storedMs: number): Words {
  if (field === undefined) return ['PEXPIREAT', key, storedMs];
  return ['HPEXPIREAT', key, storedMs, 'FIELDS', 1, field];
}

function translateSet(command: LoggedCommand, { keyspace, schedule }: Context): Words[] {
  const options = translateOptions(command, { from: 3 }, (expiresAt) => {
    return schedule.add([{ keyspace, key: command.key }], expiresAt);
  });
  return [['SET', command.key, command.bytes(2), ...options]];
}

function translateMsetex(command: LoggedCommand, { keyspace, schedule }: Context): Words[] {
  const end = 2 + 2 * command.count(1);
  const keys = command.words.slice(2, end).filter((_, index) => index % 2 === 0);
  const items = keys.map((key) => ({ keyspace, key }));
  const options = translateOptions(command, { from: end }, (time) => schedule.add(items, time));
  return [[...command.words.slice(0, end), ...options]];
}

function translateHsetex(command: LoggedCommand, context: Context): Words[] {
  const { start, end, items } = findFields(command, context, 2);
  const store = (time: number) => context.schedule.add(items, Math.min(time, FIELD_EXPIRY_MAX));
  const before = translateOptions(command, { from: 2, to: start }, store);
  const after = translateOptions(command, { from: end }, store);
  return [['HSETEX', command.key, ...before, ...after, ...command.words.slice(start, end)]];
}

/**
 * Returns the option for the expiry among these arguments. Conditions are dropped, because the
 * command would not have been replicated if they had failed.
 */
function translateOptions(
  command: LoggedCommand,
  { from, to = command.words.length }: { readonly from: number; readonly to?: number },
  store: (expiresAt: number) => number,
): Words {
  for (let at = from; at < to; at++) {
    const option = command.keyword(at);
    if (option === 'keepttl') return ['KEEPTTL'];
    // IFEQ and its variants have an operand.
    if (option.startsWith('if')) at += 1;
    if (!TIME_OPTION.test(option)) continue;
    const ms = Number(command.integer(at + 1)) * (option.startsWith('e') ? 1_000 : 1);
    return ['PXAT', store(clampExpiry(option.endsWith('at') ? ms : Date.now() + ms))];
  }
  return [];
}

function translateExpiry(command: LoggedCommand, { keyspace, schedule }: Context): Words[] {
  const item = { keyspace, key: command.key };
  return [expiryCommand(item, schedule.add([item], command.expiry(2, 'pxat')))];
}

/** The condition is kept, because it may have held for only some of the fields. */
function translateFieldExpiry(command: LoggedCommand, context: Context): Words[] {
  const { start, end, items } = findFields(command, context, 1);
  const expiresAt = Math.min(command.expiry(2, 'pxat'), FIELD_EXPIRY_MAX);
  const storedMs = context.schedule.add(items, expiresAt);
  const options = [...command.keywords(3).slice(0, start - 3), ...command.keywords(end)];
  const comparison = options.find((option) => option === 'gt' || option === 'lt');
  if (comparison === undefined) return [(command.words as Words).with(2, storedMs)];
  const operands = [comparison, expiresAt, storedMs];
  return items.map(({ key, field }) => ['EVAL', EXPIRE_FIELD_IF, 1, key, field, ...operands]);
}

/** Finds `FIELDS count …` among the arguments. `width` is the number of words for each field. */
function findFields(command: LoggedCommand, { keyspace }: Context, width: number) {
  const { key, words } = command;
  const start = words.findIndex((_, at) => at > 1 && command.keyword(at) === 'fields');
  const end = start + 2 + width * command.count(start + 1);
  const fields = words.slice(start + 2, end).filter((_, index) => index % width === 0);
  return { start, end, items: fields.map((field) => ({ keyspace, key, field })) };
}

function translateRestore(command: LoggedCommand, context: Context): Words[] {
  const { keyspace, schedule } = context;
  const { key } = command;
  const unit = command.keywords(4).includes('absttl') ? 'pxat' : 'px';
  const hasExpiry = command.count(2) !== 0;
  const storedMs = hasExpiry ? schedule.add([{ keyspace, key }], command.expiry(2, unit)) : 0;
  return [
    ['RESTORE', key, storedMs, translateDump(key, command.bytes(3), context), 'ABSTTL', 'REPLACE'],
  ];
}

/** Returns the payload for RESTORE, with the times to store for the fields that expire. */
export function translateDump(key: Buffer, dump: Buffer, { keyspace, schedule }: Context): Buffer {
  const type = collectionTypeOfDump(dump);
  if (type === undefined || !COLLECTION_TRAITS[type].hasFieldExpiry) return dump;
  const parts: CollectionPart[] = [];
  let hasExpiry = false;
  const addPart = (part: CollectionPart) => {
    if (part.kind !== 'field' || part.expiresAt === undefined) return parts.push(part);
    const { field, value, expiresAt } = part;
    hasExpiry = true;
    return parts.push(fieldPart(field, value, schedule.add([{ keyspace, key, field }], expiresAt)));
  };
  const fault = finish(parseDumpedCollection(dump, ARGUMENT_BYTES_MAX, addPart));
  return hasExpiry && fault === undefined ? finish(dumpOfCollection(type, parts)) : dump;
}

/** Translates RENAME, RENAMENX and COPY, which take the expiries along. */
function translateCopy(command: LoggedCommand, { keyspace, schedule }: Context): Words[] {
  const from = { keyspace, key: command.key };
  const to = { keyspace, key: command.bytes(2) };
  if (from.key.equals(to.key)) return [];
  schedule.copyKey(from, to);
  if (command.name === 'copy') return [['COPY', from.key, to.key, 'REPLACE']];
  schedule.removeKey(from);
  return [['RENAME', from.key, to.key]];
}

/**
 * Translates XADD and XTRIM. The primary has made the threshold and the id exact, but has left the
 * options that a client may not combine with them.
 */
function translateStreamOptions(command: LoggedCommand): Words[] {
  const { key, words } = command;
  const kept = words.slice(0, 2);
  let message: Words | undefined;
  let at = 2;
  while (at < words.length && !/^\d/.test(command.keyword(at))) {
    const option = command.keyword(at);
    // The id stays open only if an idempotent producer has repeated a message, which adds nothing.
    if (option === '*') return [];
    const length = lengthOfStreamOption(option, command.keyword(at + 1));
    if (option === 'idmp') message = words.slice(at + 1, at + length);
    else if (option !== 'limit' && option !== 'idmpauto')
      kept.push(...words.slice(at, at + length));
    at += length;
  }
  const translated = [...kept, ...words.slice(at)];
  if (message === undefined) return [translated];
  return [translated, ['EVAL', RECORD_MESSAGE, 1, key, ...message, command.bytes(at)]];
}

function lengthOfStreamOption(option: string, next: string): number {
  if (option === 'maxlen' || option === 'minid') return next === '=' || next === '~' ? 3 : 2;
  if (option === 'idmp') return 3;
  return option === 'limit' || option === 'idmpauto' ? 2 : 1;
}
