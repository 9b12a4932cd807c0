// One node in the model of slot-moves.ts: its copy of the key and its knowledge of the other nodes.
// Sets of writes and sets of nodes are bit masks.

import type { NodeSet, SlotTopology } from './slot-topology.ts';

/** Bit n stands for the n-th write of a run. */
export type WriteSet = number;

export const WRITES_MAX = 30;

/**
 * `known` contains every write that the copy has ever received; `alive` contains the writes that
 * have not been replaced.
 */
export interface Copy {
  readonly known: WriteSet;
  readonly alive: WriteSet;
}

export const EMPTY_COPY: Copy = { known: 0, alive: 0 };

export interface Request {
  readonly coordinator: ModelNode;
  readonly topology: SlotTopology;
  /** The write's bit, or 0 for a read. */
  readonly write: WriteSet;
  answered: NodeSet;
  /** The merge of the responses to a read. */
  found: Copy;
  /**
   * The writes that were acknowledged when the request began, and the writes that they replaced.
   */
  readonly acknowledged: WriteSet;
  readonly replaced: WriteSet;
}

/** The state that a node reports in its heartbeats. */
export interface Heartbeat {
  readonly taken: number;
  /**
   * The epoch of the stage in which all owners handed the slot over to the node, or 0 if they have
   * not.
   */
  readonly filledSince: number;
}

export const EMPTY_HEARTBEAT: Heartbeat = { taken: 0, filledSince: 0 };

/** The state of a three-step handover of the slot from one node to another. */
export interface Handover {
  readonly watermark: WriteSet;
  found: FoundCopy | undefined;
}

/**
 * The peer's copy as found by a comparison. If the peer does not have the key, the copy only
 * reflects its watermark.
 */
export interface FoundCopy extends Copy {
  readonly isPresent: boolean;
}

export class ModelNode {
  readonly index: number;
  readonly bit: NodeSet;
  topology: SlotTopology;
  copy: Copy | undefined;
  /**
   * The purge watermark. In every merge, a missing key counts as a copy that knows these writes and
   * has no value.
   */
  watermark: WriteSet = 0;
  /**
   * The writes that the node issued: `named` under all of its actors, `namedAsActor` under the
   * current actor.
   */
  named: WriteSet = 0;
  namedAsActor: WriteSet = 0;
  readonly requests = new Set<Request>();
  readonly heard: Heartbeat[];
  readonly handOvers: (Handover | undefined)[] = [];
  handedOverBy: NodeSet = 0;
  purge: Purge | undefined;

  constructor(index: number, topology: SlotTopology, nodes: number) {
    this.index = index;
    this.bit = 1 << index;
    this.topology = topology;
    this.heard = new Array<Heartbeat>(nodes).fill(EMPTY_HEARTBEAT);
  }

  get content(): Copy {
    return this.copy ?? { known: this.watermark, alive: 0 };
  }

  /**
   * Merges the result of a comparison. A comparison finds no difference if neither side has the
   * key.
   */
  learn(found: FoundCopy): void {
    if (found.isPresent || this.copy !== undefined) this.store(found);
  }

  store(copy: Copy): void {
    this.copy = merged(this.content, copy);
    if (this.copy.alive === 0 && isWithin(this.copy.known, this.watermark)) this.copy = undefined;
  }
}

/** See src/dynamo/replication/tombstone-gc/purge.ts. */
export interface Purge {
  readonly primaries: NodeSet;
  covered: WriteSet;
  found: Copy;
  /**
   * The current step of the purge. `done` contains the nodes that have completed the step.
   */
  step: 'open' | 'list' | 'sync' | 'raise';
  done: NodeSet;
}

export const NEXT_STEP = { open: 'list', list: 'sync', sync: 'raise', raise: 'raise' } as const;

export function merged(a: Copy, b: Copy): Copy {
  const alive = (a.alive & (b.alive | ~b.known)) | (b.alive & (a.alive | ~a.known));
  return { known: a.known | b.known, alive };
}

export function isWithin(some: number, all: number): boolean {
  return (some & ~all) === 0;
}

/** Returns the number of set bits. */
export function sizeOf(set: number): number {
  let count = 0;
  for (let rest = set; rest !== 0; rest &= rest - 1) count++;
  return count;
}
