// A message on its way to the subscribers, with what is needed to put it in order.
//
//   publication   u8 kind │ varint connection │ varint count │ (varint key id │ rank)* │ message
//                 │ expiry
//   kind          0 no message, 1 channel, 2 sharded channel; plus 4 if the receivers are counted,
//                 8 if there is an expiry, and 16 for a continuation
//   expiry        varint time │ varint reporter
//   message       bytes channel │ bytes text

import { ByteReader } from '../../../base/bytes.ts';
import { type Codec, list, oneOf, RANK, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { KeyRank } from '../../commands/key-rank.ts';
import type { ChannelScope } from '../../sessions/listener.ts';

export interface Message {
  readonly scope: ChannelScope;
  readonly channel: Buffer;
  readonly text: Buffer;
}

/** The report of one replica that a key has expired (reported-expiries.ts). */
export interface ExpiryReport {
  readonly expiredAtMs: number;
  /** The node number of the replica. */
  readonly reporter: number;
}

export interface Publication {
  /** The id of the client, whose publications keep their order, or NO_CONNECTION. */
  readonly connection: number;
  /** The versions that the command has written or read. Empty if no key orders the publication. */
  readonly ranks: readonly KeyRank[];
  /** The message; undefined in the marker that ends a transaction with several messages. */
  readonly message: Message | undefined;
  /** Whether the publisher waits for the number of receivers. */
  readonly isCounted: boolean;
  readonly expiry?: ExpiryReport | undefined;
  /** Whether it is a further message of a transaction, whose first message had the ranks. */
  readonly isContinuation?: boolean;
}

/** The connection of an event that no client has caused. */
export const NO_CONNECTION = 0;
export const NO_RANKS: readonly KeyRank[] = [];

/** The memory of a waiting publication in addition to its message, and of each of its ranks. */
const OVERHEAD_BYTES = 300;

const KINDS = [undefined, 'channels', 'shardChannels'] as const;
const IS_COUNTED = 4;
const HAS_EXPIRY = 8;
const IS_CONTINUATION = 16;

const KEY_RANKS = list<KeyRank>({
  write(w, { keyId, rank }) {
    w.varint(keyId);
    RANK.write(w, rank);
  },
  read: (r) => ({ keyId: VARINT.read(r), rank: RANK.read(r) }),
});

export const PUBLICATION: Codec<Publication> = {
  write(w, { connection, expiry, isContinuation, isCounted, message, ranks }) {
    const flags = (isCounted ? IS_COUNTED : 0) | (isContinuation ? IS_CONTINUATION : 0);
    w.u8(KINDS.indexOf(message?.scope) | flags | (expiry ? HAS_EXPIRY : 0));
    w.varint(connection);
    KEY_RANKS.write(w, ranks);
    if (message === undefined) return;
    w.bytes(message.channel);
    w.bytes(message.text);
    if (expiry === undefined) return;
    w.varint(expiry.expiredAtMs);
    w.varint(expiry.reporter);
  },
  read(r) {
    const kind = r.u8();
    const scope = oneOf(KINDS, kind & ~(IS_COUNTED | HAS_EXPIRY | IS_CONTINUATION), 'publication');
    const connection = r.varint();
    const ranks = KEY_RANKS.read(r);
    const message = scope && { scope, channel: r.bytes(), text: r.bytes() };
    const publication = { connection, ranks, message, isCounted: (kind & IS_COUNTED) !== 0 };
    if ((kind & IS_CONTINUATION) !== 0) return { ...publication, isContinuation: true };
    if (message === undefined || (kind & HAS_EXPIRY) === 0) return publication;
    return { ...publication, expiry: { expiredAtMs: r.varint(), reporter: r.varint() } };
  },
};

/** Returns the memory that a waiting publication takes. */
export function sizeOfPublication({ message, ranks }: Publication): number {
  const bytes = message === undefined ? 0 : message.channel.length + message.text.length;
  return bytes + OVERHEAD_BYTES * (1 + ranks.length);
}

/** Decodes the publications of a batch, whose buffers are views of `bytes`. Throws BAD_BYTES. */
export function decodePublications(bytes: Buffer): Publication[] {
  const publications: Publication[] = [];
  for (const r = new ByteReader(bytes); r.left > 0;) publications.push(PUBLICATION.read(r));
  return publications;
}
