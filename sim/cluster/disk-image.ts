// Reads the disk of one node as the node itself would after a start: through the storage engine,
// with the purge watermarks that stand for absent keys.

import type { ClusterId, KeyspaceNumber, NodeId, Slot } from '../../src/base/ids.ts';
import { SLOT_COUNT } from '../../src/base/ids.ts';
import type { Dot } from '../../src/causality/dot.ts';
import { decodeObject } from '../../src/causality/object-format.ts';
import type { StoredObject } from '../../src/causality/stored-object.ts';
import { covers } from '../../src/causality/version-vector.ts';
import { voteOn } from '../../src/consensus/acceptor.ts';
import type { Host } from '../../src/host/host.ts';
import { GOSSIP_PRESETS } from '../../src/membership/gossip-preset.ts';
import { ClusterMap } from '../../src/node/cluster-map.ts';
import { baseContext } from '../../src/node/stored-state.ts';
import { HintBook } from '../../src/replication/replica/hint-store.ts';
import { loadPurgeState } from '../../src/replication/tombstone-gc/tombstone-collector.ts';
import { slotOf } from '../../src/ring/slot.ts';
import type { Engine, ScanPage, ScanRange } from '../../src/storage/engine.ts';
import { type EngineOptions, openEngine } from '../../src/storage/open-engine.ts';
import type { AgreedTopology, PlacedTopology } from '../../src/topology/topology.ts';
import { decodeTopology } from '../../src/topology/topology-codec.ts';

/** The contents of a disk. Keys are named `keyspace/key`. */
export interface DiskContents {
  readonly objects: ReadonlyMap<string, StoredObject>;
  /** What the purge watermark says of an absent key. */
  readonly absent: (name: string) => StoredObject;
  /** By `keyspace/slot`: how many live keys the engine counts there; no entry for 0. */
  readonly counts: ReadonlyMap<string, number>;
  /** Keys for which this disk has hints. */
  readonly hinted: ReadonlySet<string>;
}

export interface DiskImage extends DiskContents {
  /** By which the node would go on after a start. */
  readonly topology: PlacedTopology;
  /** By which decrees name this disk as a voter; undefined if it never had a vote, or lost it. */
  readonly birth: number | undefined;
  /** The latest topology that it has accepted as a voter, decided or not. */
  readonly accepted: AgreedTopology | undefined;
  /** Whether a flush of the keyspace has removed the write here, also in a slot of other nodes. */
  readonly hasFlushed: (keyspace: KeyspaceNumber, dot: Dot) => boolean;
}

export interface DiskOwner {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  /** The topology that the directory has recorded; without a record the one to begin with. */
  readonly topologyOf: (encoded: Buffer | undefined) => PlacedTopology;
  readonly storage: EngineOptions;
}

/** Rejects as openEngine() and Engine.scan() do. */
export async function readImage(host: Host, owner: DiskOwner): Promise<DiskImage> {
  const { storage, nodeId: self } = owner;
  const engine = await openEngine(host, owner, storage);
  const topology = owner.topologyOf(engine.identity.topology);
  const { clock, random } = host;
  const view = new ClusterMap({ topology, self, preset: GOSSIP_PRESETS.lan, clock, random });
  const { watermarks } = await loadPurgeState(baseContext(host, view, engine, 0));
  const objects = new Map<string, StoredObject>();
  const counts = new Map<string, number>();
  for (const { number } of topology.keyspaces) {
    await readObjects(engine, number, objects);
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const count = engine.countOf(number, slot as Slot);
      if (count !== 0) counts.set(`${number}/${slot}`, count);
    }
  }
  const hinted = new Set<string>();
  for await (const { at } of new HintBook({ clock, engine, keyspaces: topology.keyspaces }).all()) {
    hinted.add(nameOf(at.keyspace, at.key));
  }
  const absent = (name: string) => watermarks.objectAt(slotAtOf(name));
  const vote = await voteOn(engine);
  const accepted = vote?.accepted && decodeTopology(vote.accepted.value);
  const hasFlushed = (keyspace: KeyspaceNumber, dot: Dot) => {
    return covers(watermarks.wholeOf(keyspace), dot);
  };
  return { objects, absent, counts, hinted, topology, birth: vote?.birth, accepted, hasFlushed };
}

async function readObjects(
  engine: Engine,
  keyspace: KeyspaceNumber,
  objects: Map<string, StoredObject>,
): Promise<void> {
  const slots = { fromSlot: 0 as Slot, toSlot: (SLOT_COUNT - 1) as Slot };
  let range: ScanRange | undefined = { keyspace, ...slots };
  while (range !== undefined) {
    const page: ScanPage = await engine.scan(range, { entriesMax: 1_000, bytesMax: 1 << 20 });
    for (const entry of page.entries) {
      objects.set(nameOf(keyspace, entry.key), decodeObject(entry.value));
    }
    range = page.next;
  }
}

/** The object of a key; of an absent key what its purge watermark says. */
export function objectOn({ objects, absent }: DiskContents, name: string): StoredObject {
  return objects.get(name) ?? absent(name);
}

/** Whether the disk has the write, or knows that it is obsolete. */
export function knows(image: DiskContents, name: string, dot: Dot): boolean {
  return covers(objectOn(image, name).context, dot);
}

/** `keyspace/key`. The keys of intents contain any bytes. */
function nameOf(keyspace: KeyspaceNumber, key: Buffer): string {
  return `${keyspace}/${key.toString('latin1')}`;
}

export function slotAtOf(name: string) {
  const [keyspace] = name.split('/', 1) as [string];
  const key = Buffer.from(name.slice(keyspace.length + 1), 'latin1');
  return { keyspace: Number(keyspace) as KeyspaceNumber, slot: slotOf(key) };
}
