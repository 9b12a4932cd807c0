// The topologies of a run, as its nodes took them: who held which key, and when. Oracles ask it,
// because the holders of a key change while members come and go.
//
// O16, two topologies: there is one topology of each epoch, whoever took it.

import type { Slot } from '../../src/base/ids.ts';
import type { Keyspace } from '../../src/protocol/keyspace.ts';
import { FILLING, PlacedTopology } from '../../src/topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../src/topology/topology-codec.ts';
import { slotAtOf } from '../cluster/disk-image.ts';

interface Known {
  readonly topology: PlacedTopology;
  readonly text: string;
  /** Name of the node that took it first. */
  readonly by: string;
}

interface Taken {
  readonly epoch: number;
  readonly atMs: number;
}

export class Chronicle {
  readonly violations: string[] = [];
  readonly #keyspaces: readonly Keyspace[];
  /** By epoch. */
  readonly #known = new Map<number, Known>();
  /** By the name of the node, in the order of time. */
  readonly #taken = new Map<string, Taken[]>();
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
    const taken = this.#taken.get(name) ?? [];
    this.#taken.set(name, taken);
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

  /** The topology that a directory has recorded. */
  placed(encoded: Buffer): PlacedTopology {
    const agreed = decodeTopology(encoded);
    const known = this.#known.get(agreed.epoch);
    if (known?.text === encoded.toString()) return known.topology;
    return new PlacedTopology({ ...agreed, keyspaces: this.#keyspaces });
  }

  /**
   * The topologies by which a request may have been carried out that the node coordinated from
   * `startMs` on, and answered in `epoch`.
   */
  during(name: string, startMs: number, epoch: number): PlacedTopology[] {
    const taken = this.#taken.get(name)?.findLast(({ atMs }) => atMs <= startMs);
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

/** Names of the nodes that must get the writes of `keyspace/key`. */
export function holdersIn(topology: PlacedTopology, key: string): string[] {
  const { keyspace, slot } = slotAtOf(key);
  return namesIn(topology, topology.holders(topology.keyspace(keyspace, slot), slot));
}

/**
 * The lists of nodes of which a quorum may be read, by names: that of a slot at rest, or both while
 * nodes go over from one to the other.
 */
export function readersIn(topology: PlacedTopology, key: string): string[][] {
  const { keyspace, slot } = slotAtOf(key);
  const isFilling = topology.stageOf(slot) === FILLING;
  return sidesIn(topology, keyspace, slot).slice(0, isFilling ? 1 : 2);
}

/** The lists of nodes of which a write needs a quorum each. */
export function writersIn(topology: PlacedTopology, key: string): string[][] {
  const { keyspace, slot } = slotAtOf(key);
  return sidesIn(topology, keyspace, slot);
}

function sidesIn(topology: PlacedTopology, number: Keyspace['number'], slot: Slot): string[][] {
  const keyspace = topology.keyspace(number, slot);
  const other = topology.otherSide(keyspace, slot);
  const sides = [topology.primaries(keyspace, slot), ...(other ? [other.primaries] : [])];
  return sides.map((members) => namesIn(topology, members));
}

function namesIn({ members }: PlacedTopology, indices: readonly number[]): string[] {
  return indices.map((index) => members[index]?.name as string);
}
