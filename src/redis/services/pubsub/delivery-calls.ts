// The calls that carry publications to another node, and confirm that none is missing.

import {
  BOOLEAN,
  LATIN1,
  REMAINING_BYTES,
  repeated,
} from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import {
  enumCodec,
  list,
  optional,
  record,
  U32,
  VARINT,
} from '../../../dynamo/protocol/field-codec.ts';
import { FAMILIES, type Topic, type Topics } from './topics.ts';

export interface SenderRun {
  /** The node number of the sender. */
  readonly sender: number;
  /** A random number that identifies this run of the sender's process. */
  readonly run: number;
}

export interface Batch extends SenderRun {
  /** The sequence number of the batch among those from this run to this receiver. */
  readonly number: number;
  /** The number of the oldest batch that the sender can still repeat. */
  readonly firstKept: number;
  /** The age of the newest batch that the sender has given up, if it has given up any. */
  readonly lostAgeMs: number | undefined;
  /** The topics of the batches that the sender has given up. */
  readonly droppedTopics: Topics;
  readonly ageMs: number;
  /** The topics on which the sender's death could lose a message (open-commands.ts). */
  readonly activeTopics: Topics;
  /** Whether the sender is stopping, and has sent all that it has published. */
  readonly isLast: boolean;
  /** The topics of the writes that may have been committed without their messages. */
  readonly lostTopics: Topics;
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

const TOPICS = list(
  record<Topic>({ family: enumCodec(FAMILIES, 'topic'), text: LATIN1, isPrefix: BOOLEAN }),
);

export const DELIVER = new PeerCall('deliver-batch', {
  request: record<Batch>({
    sender: U32,
    run: U32,
    number: VARINT,
    firstKept: VARINT,
    lostAgeMs: optional(VARINT),
    droppedTopics: TOPICS,
    ageMs: VARINT,
    activeTopics: TOPICS,
    isLast: BOOLEAN,
    lostTopics: TOPICS,
    publications: REMAINING_BYTES,
  }),
  response: record<BatchReceipt>({ isAccepted: BOOLEAN, counts: repeated(VARINT) }),
});

/** Responds with the active topics in the last batch from a run, and the age of that batch. */
export const FETCH_ANNOUNCEMENT = new PeerCall('fetch-announcement', {
  request: record<SenderRun>({ sender: U32, run: U32 }),
  response: record<{ topics: Topics; ageMs: number }>({ topics: TOPICS, ageMs: VARINT }),
});

/** Responds when the commands that are open in these slots have sent their publications. */
export const CONFIRM = new PeerCall('confirm-messages', {
  request: record({ requester: U32, slotIds: repeated(VARINT) }),
  response: record<Confirmation>({ run: U32, number: VARINT, isComplete: BOOLEAN }),
});
