// The Paxos messages with which voters make the next topology decision (consensus/), and the
// codecs of the fields that voters also store. message-codec.ts encodes the messages.

import { BYTES, optional, record, VARINT } from '../field-codec.ts';

/** A value that the cluster has agreed on. There is one decision per epoch. */
export interface Decision {
  readonly epoch: number;
  readonly value: Buffer;
}

/** Identifies an attempt to decide an epoch. No two attempts have the same ballot. */
export interface Ballot {
  readonly counter: number;
  /** Number of the node that makes the attempt. */
  readonly node: number;
}

/** The value that a voter accepted most recently, and the ballot in which it did so. */
export interface Accepted {
  readonly ballot: Ballot;
  readonly value: Buffer;
}

interface Attempt {
  readonly epoch: number;
  readonly ballot: Ballot;
  /** The voter's acceptor disk id, as recorded in the previous topology decision. */
  readonly birth: number;
}

export type ConsensusRequest =
  /**
   * Asks the voter to promise not to accept earlier ballots. The response is `promised` once the
   * promise is durable, or `outvoted`, `birth` or `decided`.
   */
  | (Attempt & { readonly kind: 'prepare' })
  /**
   * Asks the voter to accept a value. The response is `accepted` once the value is durable, or
   * `outvoted`, `birth` or `decided`.
   */
  | (Attempt & { readonly kind: 'accept'; readonly value: Buffer })
  /** Requests the node's acceptor disk id. The response is `birth`, once the id is durable. */
  | { readonly kind: 'read-birth' };

export type ConsensusReply =
  | { readonly kind: 'promised'; readonly accepted: Accepted | undefined }
  | { readonly kind: 'accepted' }
  /**
   * The voter has promised a later ballot, or knows that the epoch is decided but does not know the
   * value.
   */
  | { readonly kind: 'outvoted'; readonly ballot: Ballot }
  /** The latest decision that the node has adopted, for the requested epoch or a later epoch. */
  | (Decision & { readonly kind: 'decided' })
  /**
   * The node's acceptor disk id. In response to a vote request, it means that the request named a
   * different disk.
   */
  | { readonly kind: 'birth'; readonly birth: number };

export const BALLOT = record<Ballot>({ counter: VARINT, node: VARINT });
export const ACCEPTED = optional(record<Accepted>({ ballot: BALLOT, value: BYTES }));
