// The placement of one slot in successive topologies: which nodes store it, which serve reads, and
// whose acknowledgements a write needs. A slot migrates from its owners to the next list in stages,
// and a plan is cancelled by swapping the two lists. Each transition function returns the topology
// of the next epoch.
//
//   stage        reads and coordinates   writes need
//   0 resting    R of owners             W of owners
//   1 filling    R of owners             W of owners and W of next
//   2 switching  R of next               W of owners and W of next
//   3 arrived    R of next               W of next

/** Bit n stands for node n. */
export type NodeSet = number;

export const RESTING = 0;
export const FILLING = 1;
export const SWITCHING = 2;
export const ARRIVED = 3;

export type Stage = typeof RESTING | typeof FILLING | typeof SWITCHING | typeof ARRIVED;

interface Placement {
  readonly owners: NodeSet;
  /** The target preference list. Equal to `owners` while no migration is in progress. */
  readonly next: NodeSet;
  readonly stage: Stage;
  /** Members that were declared dead. */
  readonly lost: NodeSet;
  /** Whether the current migration was planned, and is not the reversal of another. */
  readonly isOriginal?: boolean;
  /** Members that are marked as down, and the epoch before which their requests are refused. */
  readonly away?: NodeSet;
  readonly awayIn?: number;
}

export interface SlotTopology extends Placement {
  readonly epoch: number;
  /** The epoch in which this stage began, or a later epoch in which a member was lost. */
  readonly since: number;
  /** The nodes that coordinate requests and serve reads. */
  readonly readers: NodeSet;
  /** The lists from each of which a write needs W acknowledgements. */
  readonly writeLists: readonly NodeSet[];
  /** The nodes that receive writes. */
  readonly writers: NodeSet;
  /**
   * The nodes that must adopt this epoch before the next epoch is proposed. Empty if no migration
   * is in progress.
   */
  readonly awaited: NodeSet;
}

export function firstTopology(owners: NodeSet): SlotTopology {
  return topologyOf(1, 1, { owners, next: owners, stage: RESTING, lost: 0 });
}

export function isMoving({ owners, next }: SlotTopology): boolean {
  return owners !== next;
}

/** Returns a topology that plans the slot's migration to `next`. */
export function planned(topology: SlotTopology, next: NodeSet): SlotTopology {
  return changed(topology, { next, isOriginal: true });
}

/** Advances the slot by one stage. After the last stage, the next list becomes the owner list. */
export function advanced(topology: SlotTopology): SlotTopology {
  const { stage, next } = topology;
  if (stage === ARRIVED) return changed(topology, { owners: next, stage: RESTING });
  return changed(topology, { stage: (stage + 1) as Stage });
}

/**
 * Cancels the migration by swapping the lists. The slot then returns to its owners through the
 * usual stages, or at once if it has only been filling.
 */
export function cancelled(topology: SlotTopology): SlotTopology {
  const { isOriginal, next, owners, stage } = topology;
  const back = stage === FILLING && isOriginal ? ARRIVED : ((ARRIVED - stage) as Stage);
  return changed(topology, { owners: next, next: owners, stage: back, isOriginal: false });
}

/** Marks exactly these members as down. */
export function markedAway(topology: SlotTopology, away: NodeSet): SlotTopology {
  return changed(topology, { away, awayIn: topology.epoch + 1 });
}

/** Returns the next epoch for a change that affects only another slot. */
export function unchanged(topology: SlotTopology): SlotTopology {
  return topologyOf(topology.epoch + 1, topology.since, topology);
}

export function changed(topology: SlotTopology, change: Partial<Placement>): SlotTopology {
  const epoch = topology.epoch + 1;
  return topologyOf(epoch, epoch, { ...topology, ...change });
}

function topologyOf(epoch: number, since: number, placement: Placement): SlotTopology {
  const { owners, next, stage, lost, away = 0 } = placement;
  const readers = stage <= FILLING ? owners : next;
  const writeLists = stage === FILLING || stage === SWITCHING ? [owners, next] : [readers];
  const writers = writeLists.reduce((one, other) => one | other);
  const awaited = owners === next ? 0 : (owners | next) & ~lost & ~away;
  return { ...placement, epoch, since, readers, writeLists, writers, awaited };
}
