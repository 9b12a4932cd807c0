// EXEC: runs the queued commands and commits their changes atomically.

import { KvorumError } from '../../../base/errors.ts';
import { slotOf } from '../../../ring/slot.ts';
import { replyOfRefusal, replyOfThrown } from '../protocol/error-replies.ts';
import { bytesOf, collectReply, error, type Reply } from '../protocol/reply.ts';
import type { Call } from '../session/command.ts';
import { addsData, keysOf } from '../session/command-keys.ts';
import { checkPermission } from '../session/denials.ts';
import type { OpenTransaction, QueuedCommand, WatchedKey } from '../session/open-transaction.ts';
import { runRecorded } from '../session/recorded-call.ts';
import { TimeSlices } from '../session/time-slices.ts';
import { atomically } from './attempts.ts';

/**
 * Limits for the replies of a transaction, which are buffered until the commit and sent together.
 */
const REPLY_BYTES_MAX = 128 * 1024 * 1024;
const REPLY_ITEMS_MAX = 500_000;

const ABORTED = 'EXECABORT Transaction discarded because of previous errors.';
const CROSS_SLOT = error(
  "CROSSSLOT Keys in request don't hash to the same slot (a transaction changes keys of one " +
    'slot, such as {user1}:name and {user1}:mail; nothing was done)',
);
const OTHER_KEYSPACE = error('ERR a watched key is in another database; nothing was done');

/** Runs EXEC. Rejects with the errors of Store.get and Store.transact. */
export async function exec(
  call: Call,
  { commands, isBroken, unsupportedError }: OpenTransaction,
  watched: readonly WatchedKey[],
): Promise<Reply> {
  if (isBroken) return error(`${ABORTED} ${unsupportedError}`.trimEnd());
  const { keyspace } = call.session;
  if (watched.some((each) => each.keyspace !== keyspace)) return OTHER_KEYSPACE;
  const commandKeys = commands.flatMap((each) => {
    return isMessage(each) ? [] : keysOf(each.command, each.args);
  });
  const keys = [...commandKeys, ...watched.map(({ key }) => key)];
  const [first] = keys;
  if (first === undefined) return publish(call, commands, await runAll(call, commands));
  const slot = slotOf(first);
  if (keys.some((key) => slotOf(key) !== slot)) return CROSS_SLOT;
  const { limits } = call.store;
  if (!limits.hasRoom(keyspace) && commands.some(({ command }) => addsData(command))) {
    const refusal = await limits.awaitRoom(keyspace);
    if (refusal !== undefined) return replyOfRefusal(refusal);
  }
  return atomically(call, {
    keyspace,
    slot,
    keys,
    watched,
    run: (staged) => runAll(staged, commands),
    finish: (replies) => publish(call, commands, replies as readonly Reply[]),
  });
}

/** Runs the queued commands. As in Redis, an error in one command does not stop the others. */
async function runAll(call: Call, commands: readonly QueuedCommand[]): Promise<readonly Reply[]> {
  const replies: Reply[] = [];
  const slices = new TimeSlices(call.server.clock);
  let [bytes, items] = [0, 0];
  for (const each of commands) {
    const reply = isMessage(each) ? null : await run(call, each);
    replies.push(reply);
    bytes += bytesOf(reply);
    items += countItems(reply);
    if (bytes > REPLY_BYTES_MAX || items > REPLY_ITEMS_MAX) throw repliesTooLarge();
    await slices.next();
  }
  return replies;
}

function repliesTooLarge(): KvorumError {
  const size = `${REPLY_BYTES_MAX} bytes or ${REPLY_ITEMS_MAX} items`;
  const fix = 'No key was changed. Read less in one transaction.';
  return new KvorumError('VALUE_TOO_LARGE', `the replies of EXEC have more than ${size}`, fix);
}

/** Counts the values in a reply, at all depths. */
function countItems(reply: Reply): number {
  return childrenOf(reply).reduce((sum: number, child) => sum + countItems(child), 1);
}

function childrenOf(reply: Reply): readonly Reply[] {
  if (reply === null || typeof reply !== 'object' || reply instanceof Uint8Array) return [];
  if (!('kind' in reply)) return reply;
  return reply.kind === 'map' ? reply.entries : reply.kind === 'set' ? reply.items : [];
}

/**
 * Publishes the transaction's messages. This follows the commit, because they cannot be taken back.
 */
async function publish(
  call: Call,
  commands: readonly QueuedCommand[],
  replies: readonly Reply[],
): Promise<Reply> {
  if (!commands.some(isMessage)) return replies;
  const all = [...replies];
  const slices = new TimeSlices(call.server.clock);
  for (const [index, each] of commands.entries()) {
    if (isMessage(each)) all[index] = await run(call, each);
    await slices.next();
  }
  return all;
}

function isMessage({ command }: QueuedCommand): boolean {
  return command.name === 'publish' || command.name === 'spublish';
}

async function run(call: Call, { command, args }: QueuedCommand): Promise<Reply> {
  const commandCall = { ...call, args };
  try {
    // The user may have lost a permission since the command was queued.
    const denied = call.session.account.mayAll
      ? undefined
      : checkPermission(command, commandCall, 'multi');
    // Collect a streamed reply now, because it reads keys lazily and the next command may change
    // them.
    return denied ?? (await collectReply(await runRecorded(command, commandCall, 'transaction')));
  } catch (thrown) {
    const reply = replyOfThrown(thrown);
    if (reply === undefined) throw thrown;
    return reply;
  }
}
