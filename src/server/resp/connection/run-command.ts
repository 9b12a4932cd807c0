// Runs a command that has been looked up and whose arity has been checked. Before calling the
// handler, this module does the checks common to all commands: user permissions, an open MULTI or
// an earlier rejected SELECT, key and value size limits, and redirection. After MULTI it only
// queues the command.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { OUT_OF_MEMORY } from '../../../dynamo/protocol/size-limit.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { checkRelease } from '../../../redis/commands/access/release-gate.ts';
import {
  addsData,
  commonSlot,
  keysOf,
  sampleKeys,
  tracksReads,
  usesKeys,
} from '../../../redis/commands/command-keys.ts';
import { checkKeyAndValueSizes } from '../../../redis/commands/command-size.ts';
import { checkPermission, recheckPermission } from '../../../redis/commands/permissions.ts';
import { replyOfRefusal } from '../../../redis/commands/replies/error-replies.ts';
import { bytesOf, error, isError, type Reply } from '../../../redis/commands/replies/reply.ts';
import { callsOf } from '../../../redis/diagnostics/counters.ts';
import type { ClientCommand } from '../../../redis/routing/client-command.ts';
import { clientCall, type ReceivedCommand } from '../../../redis/routing/client-keys.ts';
import { placeLocalCommand, recordScriptUse } from '../../../redis/routing/local-commands.ts';
import { pauseOf } from '../../../redis/routing/paused-writes.ts';
import { runRecorded } from '../../../redis/routing/recorded-call.ts';
import { findSelected } from '../../../redis/routing/selected-keyspace.ts';
import type { ClientCall, ServerCommand } from '../../../redis/server-state/client-call.ts';
import { DATABASE_CLOSED } from '../../../redis/server-state/database-gate.ts';
import { isNextTracked } from '../../../redis/services/tracking/tracking.ts';
import { isListening } from '../../../redis/sessions/listener.ts';
import {
  forgetTransaction,
  keyspaceOf,
  type OpenTransaction,
  recordRejection,
} from '../../../redis/sessions/open-transaction.ts';
import type { Session } from '../../../redis/sessions/session.ts';
import { replyMoved } from './redirects.ts';

const SECOND_KEYSPACE = error(
  'ERR the keys of a transaction must be in one database: send one transaction for each database',
);

/**
 * Executes and counts a command. The result rejects only if the store does. It is SENT if the reply
 * will be passed to `received.record`.
 */
export function runCommand(received: ReceivedCommand): MaybePromise<Reply> {
  return runAfterPause(received) ?? checkAndRun(received, received.record);
}

/** Returns undefined if the command need not wait for the end of CLIENT PAUSE. */
function runAfterPause(received: ReceivedCommand): Promise<Reply> | undefined {
  if (!received.server.diagnostics.hasPause) return undefined;
  const pauseEnd = pauseOf(received.command, received);
  return pauseEnd && runAfter(pauseEnd, received);
}

async function runAfter(pauseEnd: Promise<void>, received: ReceivedCommand): Promise<Reply> {
  await pauseEnd;
  // Skip the command if the client has disconnected meanwhile, or a subscription would never end.
  if (received.session.isClosed) return null;
  return await (runAfterPause(received) ?? checkAndRun(received, undefined));
}

function checkAndRun(
  received: ReceivedCommand,
  receiver: ClientCommand | undefined,
): MaybePromise<Reply> {
  const { command, server, session, store } = received;
  const call = clientCall(received);
  if (session.clientDetector.isUndecided) {
    for (const key of sampleKeys(call)) {
      session.clientDetector.record(slotOf(key), server.ownSlots, addsData(command));
    }
  }
  const earlyReply = replyWithoutRunning(call, received.record);
  if (earlyReply !== undefined) {
    if (isError(earlyReply)) callsOf(server.counters, command).rejected += 1;
    return earlyReply;
  }
  const isTracked = session.tracking && isNextTracked(session.tracking, command);
  if (!store.limits.isOn || !addsData(command)) {
    const isTrackedRead = isTracked && tracksReads(command);
    return runRecorded(isTrackedRead ? clientCall(received, true) : call, false, receiver);
  }
  // A blocking command only moves an element, and would hold its room while it waits.
  const bytes = command.flags.includes('blocking') ? 0 : bytesOf(call.args);
  if (receiver === undefined || !store.limits.tryReserve(call.keyspace, bytes)) {
    return runWithRoom(call, bytes);
  }
  receiver.roomBytes = bytes;
  return runRecorded(call, false, receiver);
}

/** Runs a write once eviction has made room for it, or rejects it. */
function runWithRoom(call: ClientCall, bytes: number): MaybePromise<Reply> {
  const { command } = call;
  return call.store.limits.withRoom(call.session.keyspace, bytes, (refusal) => {
    const rejection = refusal === undefined ? recheckPermission(call) : replyOfRefusal(refusal);
    if (rejection === undefined) return runRecorded(call);
    callsOf(call.server.counters, command).rejected += 1;
    return rejection;
  });
}

/** Returns an error or QUEUED, or undefined if the command should run. */
function replyWithoutRunning(
  call: ClientCall,
  record: ClientCommand | undefined,
): Reply | undefined {
  const { command, session } = call;
  const denied = checkPermission(call) ?? checkRelease(call);
  if (denied !== undefined) {
    recordRejection(session);
    return denied;
  }
  if (call.server.databases.stops(command, session)) {
    if (command.traits.transactionStep === 'commit') forgetTransaction(session);
    return replyOfRefusal(DATABASE_CLOSED);
  }
  const { transaction } = session;
  if (transaction !== undefined && command.traits.inTransaction !== 'immediate') {
    return queue(command, call, transaction);
  }
  if (session.listening !== undefined && session.protocol === 2) {
    const refused = checkAllowedForSubscriber(command, session);
    if (refused !== undefined) return refused;
  }
  const refused = checkSelection(command, session);
  if (refused !== undefined) return refused;
  if (command.run === undefined) return error(`ERR ${command.name} needs a subcommand`);
  // Most commands pass both checks without a list of their keys.
  if (command.keys.first === 0 || (hasOnlyShortWords(call) && !mayRedirect(call))) return undefined;
  const keys = record?.keys.length ? record.keys : keysOf(command, call.args);
  return checkKeyAndValueSizes(call, keys) ?? maybeMoved(call, keys);
}

function hasOnlyShortWords({ args, environment: { limits } }: ClientCall): boolean {
  const bytesMax = Math.min(limits.keyBytesMax, limits.valueBytesMax);
  for (let at = 1; at < args.length; at++) if (args[at]!.length > bytesMax) return false;
  return true;
}

/** Queues a command for EXEC, or rejects it, in which case EXEC executes nothing. */
function queue(command: ServerCommand, call: ClientCall, transaction: OpenTransaction): Reply {
  const keys = keysOf(command, call.args);
  const isLocal = command.traits.inTransaction !== 'atomic';
  const place = isLocal ? placeLocalCommand(command, call, transaction) : undefined;
  const isAllowed = !isLocal || place !== undefined;
  const unsupported = isAllowed ? place?.refused : notAllowedInTransaction(command);
  const local = place && { ...place, keyspace: keyspaceOf(call.session) };
  const refused =
    checkSelection(command, call.session) ??
    (unsupported && transaction.rejectUnsupported(unsupported)) ??
    chooseKeyspace(command, call, transaction) ??
    checkKeyAndValueSizes(call, keys) ??
    maybeMoved(call, keys) ??
    checkMemoryLimit(command, call);
  const reply = refused ?? transaction.queue(command, call.args, local);
  if (isError(reply)) transaction.isBroken = true;
  else recordScriptUse(command, call, transaction);
  return reply;
}

/**
 * Records the keyspace that a queued SELECT chooses, or that a queued command uses. Each keyspace
 * has its own leaders, so the keys of a transaction must be in one keyspace.
 */
function chooseKeyspace(command: ServerCommand, call: ClientCall, transaction: OpenTransaction) {
  if (command.traits.inTransaction === 'selection') {
    const found = findSelected(call);
    if ('refused' in found) return found.refused;
    transaction.selectedKeyspace = found.number;
  }
  if (!usesKeys(command)) return undefined;
  const keyspace = keyspaceOf(call.session);
  transaction.keyspace ??= keyspace;
  return transaction.keyspace === keyspace
    ? undefined
    : transaction.rejectUnsupported(SECOND_KEYSPACE);
}

function checkMemoryLimit(
  command: ServerCommand,
  { session, store }: ClientCall,
): Reply | undefined {
  const isRefused = addsData(command) && store.limits.isFull(keyspaceOf(session));
  return isRefused ? replyOfRefusal(OUT_OF_MEMORY) : undefined;
}

function notAllowedInTransaction(command: ServerCommand): Reply {
  return error(
    `ERR ${displayNameOf(command)} is not allowed between MULTI and EXEC: send it before MULTI`,
  );
}

/**
 * Rejects commands that follow a failed SELECT, because they were not meant for the previous
 * keyspace. Clients send further commands before they read the error, and scripts may not read it
 * at all. Nor are commands that follow a drop meant for the next keyspace with that number.
 */
function checkSelection(command: ServerCommand, { whyNoKeyspace }: Session): Reply | undefined {
  if (whyNoKeyspace === undefined) return undefined;
  const { group } = command.docs;
  if (group === 'connection' || group === 'transactions') return undefined;
  const why = `${displayNameOf(command)} was not executed because ${whyNoKeyspace}`;
  return error(`ERR ${why}: SELECT a keyspace that exists [NO_SUCH_KEYSPACE]`);
}

/**
 * Rejects most commands of a RESP2 subscriber, which could not tell their replies from messages.
 */
function checkAllowedForSubscriber(
  { name, traits }: ServerCommand,
  session: Session,
): Reply | undefined {
  if (!isListening(session) || traits.isForSubscribers) return undefined;
  const allowed = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET';
  return error(`ERR Can't execute '${name}': only ${allowed} are allowed in this context`);
}

function displayNameOf({ name }: ServerCommand): string {
  return name.replace('|', ' ').toUpperCase();
}

const CROSS_SLOT = error("CROSSSLOT Keys in request don't hash to the same slot");

/**
 * Returns MOVED or CROSSSLOT as Redis Cluster does, if the node has `redirect = "moved"`. The
 * default setting is the subject of redirects.ts.
 */
function maybeMoved(call: ClientCall, keys: readonly Buffer[]): Reply | undefined {
  if (keys.length === 0 || !mayRedirect(call)) return undefined;
  const slot = commonSlot(keys);
  if (slot === undefined) return CROSS_SLOT;
  const { isLocal, target } = call.store.cluster.route(keyspaceOf(call.session), slot);
  return isLocal ? undefined : replyMoved(call, slot, target);
}

function mayRedirect({ server, session }: ClientCall): boolean {
  return server.redirect === 'moved' && !session.isHttp;
}
