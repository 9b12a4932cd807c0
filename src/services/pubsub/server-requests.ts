// The pub/sub requests that the Redis servers of the nodes send each other. They travel in
// `ask-server` and `server-says` messages (docs/internals/formats.md#between-nodes).
//
//   u8 kind │ u8 scope: 0 channels, 1 patterns, 2 sharded channels
//   0 publish  bytes channel │ bytes message     → varint: how often it was delivered
//   1 count    varint how many │ bytes name*     → varint* listeners of each
//   2 names                                      → varint how many │ bytes name*
//   3 events   (bytes channel │ bytes message)*  → nothing: what has happened to keys
//
// The kinds 5 and 6 are in write-notifier.ts, 7 is in services/settings/shared-settings.ts, 8 to 10
// and 12 are in commands/client-requests.ts, 11 is in sessions/blocked-clients.ts, 16 to 20 are in
// script-requests.ts, and 21 is in services/oversized-messages.ts. The kinds 22 to 25 are in
// subscription-leases.ts. Outside this server, 30 is in reports/reporter.ts, and 40 to 42 and 45
// are in keyspace-sizes.ts, scale-exchange.ts, database-swapper.ts and empty-cluster.ts of
// node/control/. The kind 90 is in sentinel/sentinel-report.ts, and 91 in node/server-link.ts. The
// kinds 70 to 73 are calls (services/peer-calls.ts) of machine/machine.ts, tracking-redirects.ts,
// daemon/user-files.ts and machine/monitor-relay.ts. The kind 46 is in node/intent-upgrade.ts.

import {
  ByteReader,
  ByteWriter,
  badBytes,
  storeVarint,
  VARINT_BYTES_MAX,
} from '../../base/bytes.ts';
import { SCOPES, type Scope } from '../../sessions/listener.ts';
import { WATCH, WRITTEN, type WriteNotifier } from '../tracking/write-notifier.ts';
import type { Channels } from './channels.ts';

export interface ChannelMessage {
  readonly channel: Buffer;
  readonly message: Buffer;
}

export type ServerRequest =
  | {
      readonly kind: 'publish';
      readonly scope: 'channels' | 'shardChannels';
      readonly channel: Buffer;
      readonly message: Buffer;
    }
  | { readonly kind: 'count'; readonly scope: Scope; readonly names: readonly Buffer[] }
  | { readonly kind: 'names'; readonly scope: Scope }
  | { readonly kind: 'events'; readonly messages: readonly ChannelMessage[] };

/** The server state that requests from other nodes access. */
export interface ServerRequestContext {
  readonly channels: Channels;
  readonly tracking: { readonly news: Pick<WriteNotifier, 'respond'> };
}

const KINDS = ['publish', 'count', 'names', 'events'] as const;

export function encodeServerRequest(request: ServerRequest): Buffer {
  const w = new ByteWriter();
  w.u8(KINDS.indexOf(request.kind));
  w.u8('scope' in request ? SCOPES.indexOf(request.scope) : 0);
  if (request.kind === 'publish') writeMessage(w, request);
  else if (request.kind === 'count') writeNames(w, request.names);
  else if (request.kind === 'events')
    for (const messages of request.messages) writeMessage(w, messages);
  return w.view();
}

/**
 * Handles a pub/sub or tracking request from another node and returns the response. Throws
 * BAD_BYTES.
 */
export function handleServerRequest(
  { channels, tracking }: ServerRequestContext,
  request: Buffer,
): Buffer {
  const r = new ByteReader(request);
  const number = r.u8();
  if (number === WATCH || number === WRITTEN) return tracking.news.respond(number, r);
  const kind = KINDS[number];
  const scope = SCOPES[r.u8()];
  if (kind === undefined || scope === undefined)
    throw badBytes('an unknown kind of server request');
  const w = new ByteWriter();
  if (kind === 'publish') {
    if (scope === 'patterns') throw badBytes('a message published to a pattern');
    w.varint(channels.publish(scope, r.bytes(), r.bytes()));
  } else if (kind === 'count') {
    for (const name of readNames(r)) w.varint(channels.count(scope, name));
  } else if (kind === 'names') writeLatin1Names(w, channels.names(scope));
  else while (r.left > 0) channels.publish('channels', r.bytes(), r.bytes());
  return w.view();
}

function writeMessage(w: ByteWriter, { channel, message }: ChannelMessage): void {
  w.bytes(channel);
  w.bytes(message);
}

/** Adds the numbers in each response to the local numbers, element by element. */
export function sumOf(local: readonly number[], responses: readonly Buffer[]): number[] {
  const sums = [...local];
  for (const response of responses) {
    const r = new ByteReader(response);
    for (let index = 0; index < sums.length && r.left > 0; index++) {
      sums[index] = (sums[index] as number) + r.varint();
    }
  }
  return sums;
}

/** Yields this node's names, which are latin1 strings, and then the names in each response. */
export function* allNames(
  local: readonly string[],
  responses: readonly Buffer[],
): Generator<Buffer> {
  for (const name of local) yield Buffer.from(name, 'latin1');
  for (const response of responses) yield* readNames(new ByteReader(response));
}

/** Writes what writeNames() would, without a Buffer for each of half a million names. */
function writeLatin1Names(w: ByteWriter, names: readonly string[]): void {
  const bytes = names.reduce((sum, { length }) => sum + VARINT_BYTES_MAX + length, 0);
  const encoded = Buffer.allocUnsafe(bytes);
  let at = 0;
  for (const name of names) {
    at = storeVarint(encoded, at, name.length);
    at += encoded.write(name, at, 'latin1');
  }
  w.varint(names.length);
  w.raw(encoded.subarray(0, at));
}

function writeNames(w: ByteWriter, names: readonly Buffer[]): void {
  w.varint(names.length);
  for (const name of names) w.bytes(name);
}

function* readNames(r: ByteReader): Generator<Buffer> {
  if (r.left === 0) return;
  for (let left = r.varint(); left > 0; left--) yield r.bytes();
}
