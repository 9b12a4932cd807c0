// The Paxos acceptor: this node's vote on the next topology decision.
//
// Topology decisions form a chain: each names the voters that decide the next one by single-decree
// Paxos. A voter promises or accepts a ballot unless it has promised a higher ballot, and persists
// its vote before it responds. It only keeps the vote for the latest epoch. A request for an epoch
// implies that all earlier epochs are decided, so the voter stops voting on them. But it votes only
// once it has stored the previous decision. Otherwise it would overwrite its last vote for that
// epoch, and a cluster-wide power loss could lose the decision.
//
// A voter that forgot its promise could help to decide an epoch twice, so a node that lost its disk
// must not vote in its former role. The vote record therefore has a random disk id (the field
// `birth`), and a decision names its voters together with their disk ids. Losing the record,
// through a new disk or corruption, also loses the disk id, and with it the right to vote until a
// later decision names the node again. A node whose data directory turns out to be an older copy
// gives up its disk id in the same way.
//
// Sources: Lamport: "Paxos Made Simple" (2001); Lamport, Malkhi, Zhou: "Reconfiguring a State
// Machine" (2008), whose α is 1 here.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { hasCode, KvorumError } from '../../base/errors.ts';
import type { Random } from '../../base/host/host.ts';
import type { Slot } from '../../base/ids.ts';
import type { NodeEngine, RecordKey, RecordPut } from '../../dynamo/local-data/node-engine.ts';
import { PURGE_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import {
  ACCEPTED,
  type Accepted,
  BALLOT,
  type Ballot,
  type ConsensusReply,
  type ConsensusRequest,
  type Decision,
} from '../../dynamo/protocol/messages/consensus-messages.ts';

/**
 * The disk id of the first epoch's voters, which come from the configuration rather than from a
 * decision. Any data directory may vote for such a voter, so all voters must agree (see Proposer).
 */
export const UNKNOWN_DISK_ID = 0;

export interface Vote {
  /** The acceptor's disk id, generated randomly when the record is first written. */
  readonly birth: number;
  /** The epoch being voted on; 0 before the first vote. */
  readonly epoch: number;
  readonly promised: Ballot;
  readonly accepted: Accepted | undefined;
}

const NO_VOTE: Vote = {
  birth: UNKNOWN_DISK_ID,
  epoch: 0,
  promised: { counter: 0, node: 0 },
  accepted: undefined,
};

type VoteStore = Pick<NodeEngine, 'get' | 'write'>;

/** The topology decisions known to the voter's node. */
export interface KnownDecisions {
  /** The latest decision that the node has applied. */
  readonly decision: Decision;
  /**
   * Resolves to whether the node has stored the decision of this epoch or a later one. Waits a
   * limited time for it.
   */
  hasStored(epoch: number): Promise<boolean>;
}

export class Acceptor {
  readonly #engine: VoteStore;
  readonly #random: Random;
  readonly #known: KnownDecisions;
  #loading: Promise<void> | undefined;
  /** The current vote. Its disk id is set once the record has been loaded. */
  #vote: Vote = NO_VOTE;
  /** Whether the engine has a vote record, durable or not. */
  #isStored = false;
  /** The disk id that replaces the id in the stored record. */
  #newDiskId: number | undefined;

  constructor(engine: VoteStore, random: Random, known: KnownDecisions) {
    this.#engine = engine;
    this.#random = random;
    this.#known = known;
  }

  /**
   * Handles a proposer's request. Rejects like Engine.get and Engine.write, and with
   * NOT_ENOUGH_REPLICAS if the node has not stored the previous decision. A rejected request does
   * not count as a vote.
   */
  async handleRequest(request: ConsensusRequest): Promise<ConsensusReply> {
    await this.#load();
    if (request.kind === 'read-birth') {
      // The record is always written, because it may exist without being durable yet.
      await this.#save(this.#vote);
      return { kind: 'birth', birth: this.#vote.birth };
    }
    const { epoch, ballot } = request;
    const isReady = await this.#known.hasStored(epoch - 1);
    const { decision } = this.#known;
    if (decision.epoch >= epoch) return { kind: 'decided', ...decision };
    if (!isReady) throw notReady(epoch);
    const vote = this.#vote;
    if (request.birth !== UNKNOWN_DISK_ID && request.birth !== vote.birth) {
      return { kind: 'birth', birth: vote.birth };
    }
    if (vote.epoch > epoch) return { kind: 'outvoted', ballot: vote.promised };
    const { promised, accepted } = vote.epoch === epoch ? vote : NO_VOTE;
    const order = compareBallots(ballot, promised);
    if (request.kind === 'prepare') {
      if (order <= 0) return { kind: 'outvoted', ballot: promised };
      await this.#save({ birth: vote.birth, epoch, promised: ballot, accepted });
      return { kind: 'promised', accepted };
    }
    if (order < 0) return { kind: 'outvoted', ballot: promised };
    // The value is copied, because it is a view that would keep the whole network frame in memory.
    const value = Buffer.from(request.value);
    await this.#save({ birth: vote.birth, epoch, promised: ballot, accepted: { ballot, value } });
    return { kind: 'accepted' };
  }

  /**
   * Takes a new disk id, because votes may have been lost. The acceptor stops voting in its former
   * role at once. Resolves when that is durable, and rejects like Engine.get and Engine.write.
   */
  async replaceDiskId(): Promise<void> {
    this.#newDiskId = this.#generateDiskId();
    this.#vote = { ...this.#vote, birth: this.#newDiskId };
    await this.#load();
    await this.#save(this.#vote);
  }

  /** Returns what this acceptor has promised and accepted. Rejects like loadVote(). */
  async vote(): Promise<Vote | undefined> {
    return this.#isStored ? this.#vote : await loadVote(this.#engine);
  }

  /** Resolves when the vote is durable. */
  async #save(vote: Vote): Promise<void> {
    const { durable } = this.#engine.write([votePut(vote, !this.#isStored)], 0, 'drop');
    this.#vote = vote;
    this.#isStored = true;
    await durable;
  }

  #load(): Promise<void> {
    this.#loading ??= this.#read().catch((error) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  async #read(): Promise<void> {
    const stored = await loadVote(this.#engine);
    const birth = this.#newDiskId ?? stored?.birth ?? this.#generateDiskId();
    this.#vote = { ...(stored ?? NO_VOTE), birth };
    this.#isStored = stored !== undefined;
  }

  #generateDiskId(): number {
    return this.#random.u32() + 1;
  }
}

function notReady(epoch: number): KvorumError {
  const why = `this voter has not recorded the topology before epoch ${epoch}`;
  return new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Try again.');
}

/**
 * Loads the stored vote. Returns undefined if it is missing or corrupt, and otherwise rejects like
 * Engine.get.
 */
export async function loadVote(engine: Pick<NodeEngine, 'get'>): Promise<Vote | undefined> {
  try {
    const stored = await engine.get(VOTE_KEY);
    return stored && readVote(stored.value);
  } catch (error) {
    if (hasCode(error, 'CORRUPTION')) return undefined;
    throw error;
  }
}

/** Returns a positive number if `a` is the higher ballot, and 0 if both are equal. */
export function compareBallots(a: Ballot, b: Ballot): number {
  return a.counter - b.counter || a.node - b.node;
}

/**
 * The key of the vote record. It is stored with the purge watermarks, so that it is lost and
 * restored together with the node's data.
 *
 *   keyspace 255, slot 0;  key: 05   value: varint birth | varint epoch | ballot promised |
 *                                           u8 has accepted | ballot | bytes value
 *   ballot                           varint counter | varint node number
 */
const VOTE_KEY: RecordKey = { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key: Buffer.from([5]) };

export function votePut(vote: Vote, isFirst: boolean): RecordPut {
  const w = new ByteWriter(64);
  w.varint(vote.birth);
  w.varint(vote.epoch);
  BALLOT.write(w, vote.promised);
  ACCEPTED.write(w, vote.accepted);
  return { ...VOTE_KEY, kind: 'put', value: w.view(), growth: isFirst ? 1 : 0 };
}

/** Decodes a vote record. Throws BAD_BYTES. */
export function readVote(value: Buffer): Vote {
  const r = new ByteReader(Buffer.from(value));
  const birth = r.varint();
  const epoch = r.varint();
  const promised = BALLOT.read(r);
  const vote = { birth, epoch, promised, accepted: ACCEPTED.read(r) };
  r.end();
  return vote;
}
