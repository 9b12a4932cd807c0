// The calls that carry publications to another node, and confirm that none is missing.

import { BOOLEAN, REMAINING_BYTES, repeated } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { optional, record, U8, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';

export interface Batch {
  /** The node number of the sender. */
  readonly sender: number;
  /** A random number that identifies this run of the sender's process. */
  readonly run: number;
  /** The sequence number of the batch among those from this run to this receiver. */
  readonly number: number;
  /** The number of the oldest batch that the sender can still repeat. */
  readonly firstKept: number;
  /** The age of the newest batch that the sender has given up, if it has given up any. */
  readonly lostAgeMs: number | undefined;
  readonly ageMs: number;
  /** The topics on which the sender's death could lose a message (open-commands.ts). */
  readonly activeTopics: number;
  /** Whether the sender is stopping, and has sent all that it has published. */
  readonly isLast: boolean;
  /** The topics of the writes that may have been committed without their messages. */
  readonly lostTopics: number;
  /** The encoded publications (publication.ts). */
  readonly publications: Buffer;
}

interface BatchReceipt {
  /** Whether the receiver has taken the batch. It refuses if an earlier batch is missing. */
  readonly isAccepted: boolean;
  /** The number of receivers of each publication that is counted. */
  readonly counts: readonly number[];
}

export interface Confirmation {
  readonly run: number;
  /** The last batch that is on its way to the requester, or 0. */
  readonly number: number;
  /** False if the responder has stopped waiting for a command. */
  readonly isComplete: boolean;
}

export const DELIVER = new PeerCall('deliver-messages', {
  request: record<Batch>({
    sender: U32,
    run: U32,
    number: VARINT,
    firstKept: VARINT,
    lostAgeMs: optional(VARINT),
    ageMs: VARINT,
    activeTopics: U8,
    isLast: BOOLEAN,
    lostTopics: U8,
    publications: REMAINING_BYTES,
  }),
  response: record<BatchReceipt>({ isAccepted: BOOLEAN, counts: repeated(VARINT) }),
});

/** Responds when the commands that are open in these slots have sent their publications. */
export const CONFIRM = new PeerCall('confirm-messages', {
  request: record({ requester: U32, slotIds: repeated(VARINT) }),
  response: record<Confirmation>({ run: U32, number: VARINT, isComplete: BOOLEAN }),
});
