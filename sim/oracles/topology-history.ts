// Records which topologies the nodes adopted during a run, and therefore which nodes replicated
// each key at any time. Oracles need this history because a key's replicas change as members join
// and leave.
//
// Oracle O16 ("two topologies"): all nodes must adopt the same topology for a given epoch.

import type { Slot } from '../../src/base/ids.ts';
import { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { FILLING } from '../../src/cluster/topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../src/cluster/topology/topology-codec.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { slotAtOf } from '../cluster/disk-image.ts';

interface KnownTopology {
  readonly topology: PlacedTopology;
  readonly text: string;
  /** Name of the first node that adopted the topology. */
  readonly by: string;
}

interface Adoption {
  readonly epoch: number;
  readonly atMs: number;
}

export class TopologyHistory {
  readonly violations: string[] = [];
  readonly #keyspaces: readonly Keyspace[];
  /** Maps an epoch to its topology. */
  readonly #known = new Map<number, KnownTopology>();
  /** Maps a node name to the epochs that the node adopted, in chronological order. */
  readonly #adoptions = new Map<string, Adoption[]>();
  #latest: PlacedTopology;

  constructor(first: PlacedTopology) {
    this.#keyspaces = first.configured;
    this.#latest = first;
    this.#known.set(first.epoch, { topology: first, text: textOf(first), by: 'the configuration' });
  }

  get latest(): PlacedTopology {
    return this.#latest;
  }

  /** Records that the node routes by this topology from now on. */
  note(name: string, topology: PlacedTopology, atMs: number): void {
    const { epoch } = topology;
    const taken = this.#adoptions.get(name) ?? [];
    this.#adoptions.set(name, taken);
    if (taken.at(-1)?.epoch === epoch) return;
    taken.push({ epoch, atMs });
    const known = this.#known.get(epoch);
    const text = textOf(topology);
    if (known === undefined) this.#known.set(epoch, { topology, text, by: name });
    else if (known.text !== text) {
      const what = `${name} took another one of epoch ${epoch} than ${known.by}`;
      this.violations.push(`two topologies: ${what}: ${text} and ${known.text}`);
    }
    if (epoch > this.#latest.epoch) this.#latest = topology;
  }

  /** Decodes a topology that was stored in a data directory. */
  placed(encoded: Buffer): PlacedTopology {
    const agreed = decodeTopology(encoded);
    const known = this.#known.get(agreed.epoch);
    if (known?.text === encoded.toString()) return known.topology;
    return new PlacedTopology({ ...agreed, keyspaces: this.#keyspaces });
  }

  /**
   * Returns the topologies that may have applied to a request that the node started coordinating at
   * `startMs` and completed in `epoch`.
   */
  during(name: string, startMs: number, epoch: number): PlacedTopology[] {
    const taken = this.#adoptions.get(name)?.findLast(({ atMs }) => atMs <= startMs);
    return this.between(taken?.epoch ?? 1, epoch);
  }

  between(from: number, to: number): PlacedTopology[] {
    const topologies: PlacedTopology[] = [];
    for (let epoch = from; epoch <= to; epoch++) {
      const known = this.#known.get(epoch);
      if (known !== undefined) topologies.push(known.topology);
    }
    return topologies;
  }
}

function textOf(topology: PlacedTopology): string {
  return encodeTopology(topology).toString();
}

/** Returns the names of the nodes that must receive the writes of `keyspace/key`. */
export function replicasOf(topology: PlacedTopology, key: string): string[] {
  const { keyspace, slot } = slotAtOf(key);
  return namesIn(topology, topology.replicas(topology.keyspace(keyspace, slot), slot));
}

/**
 * Returns the replica sets, as node names, from which a read quorum may come: one set for a stable
 * slot, or both the old and the new set while the slot is switching.
 */
export function readSetsOf(topology: PlacedTopology, key: string): string[][] {
  const { keyspace, slot } = slotAtOf(key);
  const isFilling = topology.stageOf(keyspace, slot) === FILLING;
  return replicaSetsOf(topology, keyspace, slot).slice(0, isFilling ? 1 : 2);
}

/** Returns the replica sets in each of which a write needs a quorum. */
export function writeSetsOf(topology: PlacedTopology, key: string): string[][] {
  const { keyspace, slot } = slotAtOf(key);
  return replicaSetsOf(topology, keyspace, slot);
}

function replicaSetsOf(
  topology: PlacedTopology,
  number: Keyspace['number'],
  slot: Slot,
): string[][] {
  const keyspace = topology.keyspace(number, slot);
  const other = topology.otherSide(keyspace, slot);
  const sides = [topology.primaries(keyspace, slot), ...(other ? [other.primaries] : [])];
  return sides.map((members) => namesIn(topology, members));
}

function namesIn({ members }: PlacedTopology, indices: readonly number[]): string[] {
  return indices.map((index) => members[index]?.name as string);
}
