// Lists the slots of a keyspace that the current plan moves.

import type { Slot } from '../../../../base/ids.ts';
import type { SlotSpan } from '../../../../base/slot-set.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { ARRIVED } from '../../../topology/topology.ts';

/** A group of slots that migrate from the same nodes to the same nodes. */
export interface Move {
  readonly keyspace: Keyspace;
  readonly span: SlotSpan;
  readonly slots: number;
  readonly stage: number;
  /** The nodes that will get a replica and have none yet. */
  readonly newcomers: readonly MemberIndex[];
  /** Members that are down and block this migration. */
  readonly holdingUp: readonly MemberIndex[];
}

/** Returns the groups of slots whose replicas or quorums are different after the plan. */
export function listMoves(topology: PlacedTopology, keyspace: Keyspace): Move[] {
  const [now, next] = topology.layouts.map((layout) => layout.tableOf(keyspace));
  if (now === undefined || next === undefined) return [];
  const isOne = topology.movesAsOne(keyspace.number);
  const moves: Move[] = [];
  for (const span of topology.spans) {
    const { fromSlot: slot, toSlot } = span;
    const before = now.primaries(slot);
    const after = next.primaries(slot);
    const newcomers = after.filter((member) => !before.includes(member));
    const stage = topology.stageOf(keyspace.number, slot);
    const holdingUp = stage < ARRIVED ? topology.blockingMembers(isOne ? (0 as Slot) : slot) : [];
    const move = { keyspace, span, slots: toSlot + 1 - slot, stage, newcomers, holdingUp };
    const isResized = newcomers.length > 0 || after.length < before.length;
    if (isResized || topology.changesLevels(keyspace.number)) moves.push(move);
  }
  return moves;
}
