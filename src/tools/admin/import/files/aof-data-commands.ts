// Replays the commands of an append-only file that write strings and collections. They run through
// Kvorum's own handlers, on the keys and pages of the staging area.
//
// A key becomes unsupported when it gets a type or a feature that Kvorum does not have, or when it
// is computed from such a key. Its content is unknown from then on. Redis deletes a collection with
// its last element and does not log that, so such a key is then reported as "possibly empty".

import { KvorumError } from '../../../../base/errors.ts';
import { MODULE_VALUE } from '../../../../parts/rdb/rdb-types.ts';
import { optionOf } from '../../../../redis/commands/arguments.ts';
import type { Command } from '../../../../redis/commands/command.ts';
import { CommandIndex } from '../../../../redis/commands/command-index.ts';
import { DATA_COMMANDS } from '../../../../redis/commands/data-commands.ts';
import { keyUses } from '../../../../redis/commands/permissions.ts';
import { isError } from '../../../../redis/commands/replies/reply.ts';
import {
  type DetachedKeys,
  runDetached,
} from '../../../../redis/commands/transactions/run-detached.ts';
import { LONG_VALUE, OBSTACLES } from '../../entries/entry.ts';
import { type Handler, LoggedCommand } from './logged-command.ts';
import type { ReplayedKeys, UnsupportedValue } from './replayed-keys.ts';
import { applyWrite, certainValue } from './replayed-writes.ts';

const COMMANDS = new CommandIndex(DATA_COMMANDS);
const UNKNOWN_OPTION = 'collection that was changed with an unknown option';
/** Matches commands of modules that write the key in their first argument, and never a string. */
const MODULE_COMMAND = /^(bf|cf|cms|topk|tdigest|ts)\./;
/** Options of XADD in Redis 8 that do not change the entries, with the number of their operands. */
const IGNORED_OPTIONS = new Map([
  ['keepref', 0],
  ['idmpauto', 1],
  ['idmp', 2],
]);

function each(names: string, handler: Handler): [string, Handler][] {
  return names.split(' ').map((name) => [name, handler]);
}

function marking(misfit: string, mayBeEmpty = false): Handler {
  return ({ key }, keys) => markUnsupported(keys, key, { misfit, mayBeEmpty });
}

const NEWER_COMMANDS = new Map<string, Handler>([
  ...each('arset armset arinsert arring', marking('array')),
  ...each('ardel ardelrange', marking('array', true)),
  ['vadd', marking(MODULE_VALUE)],
  ['vrem', marking(MODULE_VALUE, true)],
  ...each('arseek vsetattr', () => undefined),
  ['xidmprecord', ({ words }, keys) => recordMessage(words.slice(1), keys)],
  ['xadd', addEntry],
]);

/** Returns undefined for a command that writes no key, or is unknown. */
export function findDataHandler({ name, words }: LoggedCommand): Handler | undefined {
  if (NEWER_COMMANDS.has(name)) return NEWER_COMMANDS.get(name);
  if (MODULE_COMMAND.test(name)) return marking(MODULE_VALUE, name.endsWith('.del'));
  const found = COMMANDS.find(words);
  if (found.kind !== 'command' || !mayWrite(found.command)) return undefined;
  return (command, keys) => {
    const { arity } = found.command;
    if (arity < 0 ? words.length < -arity : words.length !== arity) throw command.malformed();
    replay(found.command, words, keys);
  };
}

/** PFCOUNT is flagged as read-only, but stores its result. */
function mayWrite({ flags, traits }: Command): boolean {
  return traits.path === 'leader' || flags.includes('write');
}

function addEntry(command: LoggedCommand, keys: ReplayedKeys): void {
  const words = [command.key];
  let at = 2;
  let message: Buffer[] | undefined;
  // The options end at the id, which the server has logged in full.
  while (at < command.words.length && !/^\d+-\d+$/.test(command.keyword(at))) {
    const operands = IGNORED_OPTIONS.get(command.keyword(at));
    if (operands === undefined) words.push(command.bytes(at));
    if (command.keyword(at) === 'idmp') message = [command.bytes(at + 1), command.bytes(at + 2)];
    at += 1 + (operands ?? 0);
  }
  const all = [...words, ...command.words.slice(at)];
  if (all.length < 4) throw command.malformed();
  replayAs(['XADD', ...all], keys);
  if (message !== undefined) recordMessage([command.key, ...message, command.bytes(at)], keys);
}

/**
 * Replays an XIDMPRECORD. It may fail because of a record that the server has dropped without
 * logging that, which is no reason to give up the stream.
 */
function recordMessage(args: readonly Buffer[], keys: ReplayedKeys): void {
  const words = [Buffer.from('XIDMPRECORD'), ...args];
  const found = COMMANDS.find(words);
  if (found.kind !== 'command' || words.length !== found.command.arity) return;
  const stream = keys.get(args[0] as Buffer);
  if (stream === undefined || 'misfit' in stream) return;
  runDetached(found.command, words, detachedKeys(keys, found.command, words));
}

function replayAs([name, ...rest]: readonly [string, ...Buffer[]], keys: ReplayedKeys): void {
  const words = [Buffer.from(name), ...rest];
  const found = COMMANDS.find(words);
  if (found.kind === 'command') replay(found.command, words, keys);
}

/** Thrown when a command reads a key whose content is unknown. */
class UnknownContent extends Error {}

function replay(command: Command, words: readonly Buffer[], keys: ReplayedKeys): void {
  let misfit = UNKNOWN_OPTION;
  try {
    // The command has succeeded on the server, so an error here comes from an unknown option.
    if (!isError(runDetached(command, words, detachedKeys(keys, command, words)))) return;
    if (command.traits.path !== 'leader') throw new LoggedCommand(words).malformed();
  } catch (error) {
    if (error instanceof UnknownContent) misfit = error.message;
    else if (error instanceof KvorumError && error.code === 'VALUE_TOO_LARGE')
      misfit = OBSTACLES['long element'];
    else throw error;
  }
  const mayBeEmpty = !command.flags.includes('denyoom') || command.keys.parts !== undefined;
  for (const { key, writes } of keyUses(command, words)) {
    if (writes && command.name === 'bitop') keys.set(key, { misfit, expiresAt: 0 });
    else if (writes) markUnsupported(keys, key, { misfit, mayBeEmpty });
  }
}

function markUnsupported(
  keys: ReplayedKeys,
  key: Buffer,
  value: { misfit: string; mayBeEmpty?: boolean },
) {
  // A collection that became empty in the meantime has lost its expiry.
  keys.set(key, { ...value, expiresAt: certainValue(keys, key)?.expiresAt ?? 0 });
}

/**
 * Returns the time at which a command is replayed. An absolute expiry never counts as
 * past, because a later command may have extended it. A relative expiry counts from now.
 */
function timeOf({ name }: Command, words: readonly Buffer[]): number {
  const hasOption = (word: Buffer) => /^[ep]xat$/.test(optionOf(word));
  const isAbsolute = /^(h?get|hset)ex$/.test(name)
    ? words.slice(2).some(hasOption)
    : /^h?p?expireat$/.test(name);
  return isAbsolute ? 0 : Date.now();
}

function detachedKeys(
  keys: ReplayedKeys,
  command: Command,
  words: readonly Buffer[],
): DetachedKeys {
  return {
    nowMs: timeOf(command, words),
    pagesOf: (id) => keys.staging.pagesOf(id),
    get(key) {
      const found = keys.get(key);
      if (found === undefined) return undefined;
      if ('misfit' in found) return readUnsupported(found, command, words);
      const { expiresAt } = found;
      return 'bytes' in found
        ? { value: found.bytes.view, expiresAt }
        : { value: found.envelope, expiresAt, isCollection: true };
    },
    write: (request) => applyWrite(keys, request),
  };
}

/** Returns what a command must have found in order to succeed, or throws UnknownContent. */
function readUnsupported(
  { expiresAt, misfit }: UnsupportedValue,
  { name }: Command,
  words: readonly Buffer[],
): ReturnType<DetachedKeys['get']> {
  if (name === 'msetnx' || (name === 'bitop' && misfit !== LONG_VALUE)) return undefined;
  if (name !== 'msetex') throw new UnknownContent(misfit);
  const options = words.slice(2 + 2 * Number(String(words[1])));
  return options.map(optionOf).includes('xx') ? { value: Buffer.alloc(0), expiresAt } : undefined;
}
