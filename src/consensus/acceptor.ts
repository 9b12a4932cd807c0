// The vote of this node on the next decree.
//
// Decrees form a chain: each names the voters that decide the one after it, by single-decree Paxos.
// A voter promises and accepts what an attempt asks for, unless it has promised a later one, and
// remembers both durably before it answers. It needs to remember the latest epoch only. That
// somebody asks for a vote on an epoch means that all earlier ones are decided, so it does not vote
// on these any more. But it votes only when its directory has the decree before: otherwise the last
// vote for that would go, and with it the decree itself if all nodes lost their power now.
//
// A voter that forgot its promise could help to decide an epoch twice. After a lost disk, a node
// therefore must not take the place of the voter that it was. The record of the vote has a birth, a
// random number, and a decree names its voters with their births. Whatever loses the record (a new
// disk, or damage) also loses the birth, and with it the right to vote until a later decree names
// the node again. An earlier copy of a directory is not recognized, and votes with what it has.
//
// Sources: Lamport: "Paxos Made Simple" (2001); Lamport, Malkhi, Zhou: "Reconfiguring a State
// Machine" (2008), whose α is 1 here.

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { hasCode, KvorumError } from '../base/errors.ts';
import type { Slot } from '../base/ids.ts';
import type { Random } from '../host/host.ts';
import {
  type Accepted,
  type Ballot,
  type Decree,
  type DecreeReply,
  type DecreeRequest,
  readAccepted,
  readBallot,
  writeAccepted,
  writeBallot,
} from '../protocol/consensus-messages.ts';
import { PURGE_KEYSPACE } from '../protocol/keyspace.ts';
import type { Engine } from '../storage/engine.ts';
import type { EngineKey, Put } from '../storage/engine-key.ts';

/**
 * The birth of voters that no decree has named: those of the first epoch, which follows from the
 * configuration. Any directory may vote for them, so all of them must agree (see Proposer).
 */
export const UNKNOWN_BIRTH = 0;

export interface Vote {
  /** Drawn when the record was first written. */
  readonly birth: number;
  /** The epoch that is voted on; 0 if there was none yet. */
  readonly epoch: number;
  readonly promised: Ballot;
  readonly accepted: Accepted | undefined;
}

const NO_VOTE: Vote = {
  ...{ birth: UNKNOWN_BIRTH, epoch: 0 },
  ...{ promised: { round: 0, node: 0 }, accepted: undefined },
};

type VoteStore = Pick<Engine, 'get' | 'write'>;

/** What the node of a voter knows of decrees. */
export interface KnownDecrees {
  /** The latest one that it has taken. */
  readonly decree: Decree;
  /** Whether its directory has that of this epoch, or a later one. Waits a while until it has. */
  remembers(epoch: number): Promise<boolean>;
}

export class Acceptor {
  readonly #engine: VoteStore;
  readonly #random: Random;
  readonly #known: KnownDecrees;
  #loading: Promise<void> | undefined;
  /** Its birth is set when it has been loaded. */
  #vote: Vote = NO_VOTE;
  /** Whether the engine has a record, durable or not. */
  #isStored = false;

  constructor(engine: VoteStore, random: Random, known: KnownDecrees) {
    this.#engine = engine;
    this.#random = random;
    this.#known = known;
  }

  /**
   * Rejects as Engine.get and Engine.write, and with NOT_ENOUGH_REPLICAS if the node has not heard
   * of the decree before. The request then has no effect that counts.
   */
  async answer(request: DecreeRequest): Promise<DecreeReply> {
    await this.#load();
    if (request.kind === 'read-birth') {
      // The record may be there and not yet durable, so it is written in any case.
      await this.#save(this.#vote);
      return { kind: 'birth', birth: this.#vote.birth };
    }
    const { epoch, ballot } = request;
    const isReady = await this.#known.remembers(epoch - 1);
    const { decree } = this.#known;
    if (decree.epoch >= epoch) return { kind: 'decided', ...decree };
    if (!isReady) throw notReady(epoch);
    const vote = this.#vote;
    if (request.birth !== UNKNOWN_BIRTH && request.birth !== vote.birth) {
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
    // The request is a view of a whole frame, which must not stay in memory for it.
    const value = Buffer.from(request.value);
    await this.#save({ birth: vote.birth, epoch, promised: ballot, accepted: { ballot, value } });
    return { kind: 'accepted' };
  }

  /** What it has promised and accepted. Rejects as voteOn(). */
  async vote(): Promise<Vote | undefined> {
    return this.#isStored ? this.#vote : await voteOn(this.#engine);
  }

  /** Resolves when the vote is durable. */
  async #save(vote: Vote): Promise<void> {
    const { durable } = this.#engine.write([votePut(vote, !this.#isStored)], 0, 'upkeep');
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
    const stored = await voteOn(this.#engine);
    this.#vote = stored ?? { ...NO_VOTE, birth: this.#random.u32() + 1 };
    this.#isStored = stored !== undefined;
  }
}

function notReady(epoch: number): KvorumError {
  const why = `this voter has not recorded the topology before epoch ${epoch}`;
  return new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Ask again.');
}

/** The vote that a directory remembers. Rejects as Engine.get, except for damage. */
export async function voteOn(engine: Pick<Engine, 'get'>): Promise<Vote | undefined> {
  try {
    const stored = await engine.get(VOTE_KEY);
    return stored && readVote(stored.value);
  } catch (error) {
    if (hasCode(error, 'CORRUPTION')) return undefined;
    throw error;
  }
}

/** Positive if `a` is the later attempt, 0 if both are the same. */
export function compareBallots(a: Ballot, b: Ballot): number {
  return a.round - b.round || a.node - b.node;
}

/**
 * The record of the vote. It is stored beside the purge watermarks, so that it is lost and restored
 * together with the copies.
 *
 *   keyspace 255, slot 0;  key: 05   value: varint birth | varint epoch | ballot promised |
 *                                           u8 has accepted | ballot | bytes value
 *   ballot                           varint round | varint node number
 */
const VOTE_KEY: EngineKey = { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key: Buffer.from([5]) };

export function votePut(vote: Vote, isFirst: boolean): Put {
  const w = new ByteWriter(64);
  w.varint(vote.birth);
  w.varint(vote.epoch);
  writeBallot(w, vote.promised);
  writeAccepted(w, vote.accepted);
  return { ...VOTE_KEY, kind: 'put', value: w.view(), growth: isFirst ? 1 : 0 };
}

/** Throws BAD_BYTES. */
export function readVote(value: Buffer): Vote {
  const r = new ByteReader(Buffer.from(value));
  const [birth, epoch, promised] = [r.varint(), r.varint(), readBallot(r)];
  const vote = { birth, epoch, promised, accepted: readAccepted(r) };
  r.end();
  return vote;
}
