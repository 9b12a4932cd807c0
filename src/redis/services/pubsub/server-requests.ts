// The calls between nodes that describe subscriptions.

import { ByteReader, storeVarint, VARINT_BYTES_MAX } from '../../../base/bytes.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { REMAINING_BYTES, repeated } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import {
  BYTES,
  type Codec,
  checked,
  enumCodec,
  list,
  record,
  VARINT,
} from '../../../dynamo/protocol/field-codec.ts';
import { type ChannelScope, SCOPES } from '../../sessions/listener.ts';
import type { Channels } from './channels.ts';

const SCOPE = enumCodec(SCOPES, 'subscription');
export const CHANNEL_SCOPE = checked(
  SCOPE,
  (scope) => scope !== 'patterns',
  'a message published to a pattern',
) as Codec<ChannelScope>;

/** Returns the number of subscribers for each name. */
export const COUNT_SUBSCRIBERS = new PeerCall('count-subscribers', {
  request: record({ scope: SCOPE, names: list(BYTES) }),
  response: repeated(VARINT),
});
/**
 * Returns `varint count │ bytes name*`. There may be half a million names, so they stay encoded
 * until allNames() yields them.
 */
export const LIST_SUBSCRIPTIONS = new PeerCall('list-subscriptions', {
  request: SCOPE,
  response: REMAINING_BYTES,
});

export function handleChannelCalls(servers: ServerLink, channels: Channels): void {
  servers.handle(COUNT_SUBSCRIBERS, ({ scope, names }) => {
    return names.map((name) => channels.count(scope, name));
  });
  servers.handle(LIST_SUBSCRIPTIONS, (scope) => encodeNames(channels.names(scope)));
}

/** Adds the counts in each response to the local counts, element by element. */
export function sumOf(
  local: readonly number[],
  responses: readonly (readonly number[])[],
): number[] {
  return local.map((own, index) => responses.reduce((sum, each) => sum + (each[index] ?? 0), own));
}

/** Yields this node's names, which are latin1 strings, and then the names in each response. */
export function* allNames(
  local: readonly string[],
  responses: readonly Buffer[],
): Generator<Buffer> {
  for (const name of local) yield Buffer.from(name, 'latin1');
  for (const response of responses) {
    const r = new ByteReader(response);
    for (let left = r.varint(); left > 0; left--) yield r.bytes();
  }
}

function encodeNames(names: readonly string[]): Buffer {
  const bytes = names.reduce((sum, { length }) => sum + VARINT_BYTES_MAX + length, 0);
  const encoded = Buffer.allocUnsafe(VARINT_BYTES_MAX + bytes);
  let at = storeVarint(encoded, 0, names.length);
  for (const name of names) {
    at = storeVarint(encoded, at, name.length);
    at += encoded.write(name, at, 'latin1');
  }
  return encoded.subarray(0, at);
}
