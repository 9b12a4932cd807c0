// The Paxos messages with which voters make the next topology decision (consensus/), and the
// encoding of their fields. message-codec.ts encodes the message kinds.

import type { ByteReader, ByteWriter } from '../base/bytes.ts';

/** A value that the cluster has agreed on. There is one decision per epoch. */
export interface Decision {
  readonly epoch: number;
  readonly value: Buffer;
}

/** Identifies an attempt to decide an epoch. No two attempts have the same ballot. */
export interface Ballot {
  readonly round: number;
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

export function writeConsensusRequest(w: ByteWriter, request: ConsensusRequest): void {
  if (request.kind === 'read-birth') return;
  w.varint(request.epoch);
  writeBallot(w, request.ballot);
  w.varint(request.birth);
  if (request.kind === 'accept') w.bytes(request.value);
}

export function readConsensusRequest(
  r: ByteReader,
  kind: ConsensusRequest['kind'],
): ConsensusRequest {
  if (kind === 'read-birth') return { kind };
  const attempt = { epoch: r.varint(), ballot: readBallot(r), birth: r.varint() };
  return kind === 'prepare' ? { kind, ...attempt } : { kind, ...attempt, value: r.bytes() };
}

export function writeConsensusReply(w: ByteWriter, reply: ConsensusReply): void {
  if (reply.kind === 'promised') writeAccepted(w, reply.accepted);
  else if (reply.kind === 'outvoted') writeBallot(w, reply.ballot);
  else if (reply.kind === 'birth') w.varint(reply.birth);
  else if (reply.kind === 'decided') {
    w.varint(reply.epoch);
    w.bytes(reply.value);
  }
}

export function readConsensusReply(r: ByteReader, kind: ConsensusReply['kind']): ConsensusReply {
  if (kind === 'accepted') return { kind };
  if (kind === 'promised') return { kind, accepted: readAccepted(r) };
  if (kind === 'outvoted') return { kind, ballot: readBallot(r) };
  if (kind === 'birth') return { kind, birth: r.varint() };
  return { kind, epoch: r.varint(), value: r.bytes() };
}

export function writeBallot(w: ByteWriter, { round, node }: Ballot): void {
  w.varint(round);
  w.varint(node);
}

export function readBallot(r: ByteReader): Ballot {
  return { round: r.varint(), node: r.varint() };
}

export function writeAccepted(w: ByteWriter, accepted: Accepted | undefined): void {
  w.u8(accepted === undefined ? 0 : 1);
  if (accepted === undefined) return;
  writeBallot(w, accepted.ballot);
  w.bytes(accepted.value);
}

export function readAccepted(r: ByteReader): Accepted | undefined {
  return r.u8() === 0 ? undefined : { ballot: readBallot(r), value: r.bytes() };
}
