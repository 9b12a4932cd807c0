// Reads a node's disk as the node would after a start: through the storage engine, with purge
// watermarks representing absent keys.

import type { Host } from '../../src/base/host/host.ts';
import type { ClusterId, KeyspaceNumber, NodeId, Slot } from '../../src/base/ids.ts';
import { SLOT_COUNT } from '../../src/base/ids.ts';
import { loadVote } from '../../src/cluster/consensus/acceptor.ts';
import { ClusterMap } from '../../src/cluster/node/cluster-map.ts';
import { baseContext } from '../../src/cluster/node/stored-state.ts';
import type { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import type { AgreedTopology } from '../../src/cluster/topology/topology.ts';
import { decodeTopology } from '../../src/cluster/topology/topology-codec.ts';
import { BackgroundBudget } from '../../src/dynamo/admission/background-budget.ts';
import type { Dot } from '../../src/dynamo/causality/dot.ts';
import { decodeObject } from '../../src/dynamo/causality/object-format.ts';
import { LOG } from '../../src/dynamo/causality/position.ts';
import type { StoredObject } from '../../src/dynamo/causality/stored-object.ts';
import { covers } from '../../src/dynamo/causality/version-vector.ts';
import { GOSSIP_PRESETS } from '../../src/dynamo/membership/gossip-preset.ts';
import type { DiskState } from '../../src/dynamo/protocol/disk-state.ts';
import { ItemReader } from '../../src/dynamo/protocol/messages/batch-items.ts';
import { type PageAt, pageAt } from '../../src/dynamo/protocol/page-keys.ts';
import { HintStore } from '../../src/dynamo/replication/replica/hint-store.ts';
import { loadPurgeState } from '../../src/dynamo/replication/replica/purge-state.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { LogStore } from '../../src/log/leader/log/log-store.ts';
import type { Engine, ScanPortion, ScanRange } from '../../src/parts/storage/engine.ts';
import { type EngineOptions, openEngine } from '../../src/parts/storage/open-engine.ts';

/** The contents of a disk. Keys are named `keyspace/key`. */
export interface DiskContents {
  readonly objects: ReadonlyMap<string, StoredObject>;
  /** Returns the object that the purge watermark implies for an absent key. */
  readonly absent: (name: string) => StoredObject;
  /** Maps `keyspace/slot` to the engine's count of live keys. Empty slots have no entry. */
  readonly counts: ReadonlyMap<string, number>;
  /** Keys for which this disk has hints. */
  readonly hinted: ReadonlySet<string>;
}

export interface DiskImage extends DiskContents {
  /** The pages of collections, by nameOfPage(). They are not among `objects`. */
  readonly pages: ReadonlyMap<string, StoredObject>;
  /**
   * The objects in the entries of the replicated logs, applied or not, by the name of their key.
   */
  readonly logged: ReadonlyMap<string, readonly StoredObject[]>;
  /** The topology that the node would use after a start. */
  readonly topology: PlacedTopology;
  /**
   * The acceptor disk id that identifies this disk as a voter; undefined if the disk never had
   * voter state or lost it.
   */
  readonly birth: number | undefined;
  readonly state: DiskState;
  /** Maps the name of each member to the latest state of its disk that this disk has recorded. */
  readonly peerStates: ReadonlyMap<string, DiskState>;
  /** The latest topology that the node has accepted as a voter, whether or not it was decided. */
  readonly accepted: AgreedTopology | undefined;
  /**
   * Whether a keyspace flush has removed the write on this disk. Also works for slots that belong
   * to other nodes.
   */
  readonly hasFlushed: (keyspace: KeyspaceNumber, dot: Dot) => boolean;
}

export interface DiskOwner {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  /** Returns the topology stored in the directory, or the initial topology if none is stored. */
  readonly topologyOf: (encoded: Buffer | undefined) => PlacedTopology;
  readonly storage: EngineOptions;
}

/** Reads the contents of a disk. Rejects with the errors of `openEngine()` and `Engine.scan()`. */
export async function readImage(host: Host, owner: DiskOwner): Promise<DiskImage> {
  const { storage, nodeId: self } = owner;
  const engine = await openEngine(host, owner, storage);
  const topology = owner.topologyOf(engine.identity.topology);
  const { clock, random } = host;
  const view = new ClusterMap({ topology, self, preset: GOSSIP_PRESETS.lan, clock, random });
  const context = baseContext({ ...host, budget: new BackgroundBudget(clock) }, view, engine, 0);
  const logs = new LogStore(engine);
  const { rollback, watermarks } = await loadPurgeState(context, logs);
  const objects = new Map<string, StoredObject>();
  const pages = new Map<string, StoredObject>();
  const counts = new Map<string, number>();
  for (const { number } of topology.keyspaces) {
    await readObjects(engine, number, { objects, pages });
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const count = engine.countOf(number, slot as Slot);
      if (count !== 0) counts.set(`${number}/${slot}`, count);
    }
  }
  const hinted = new Set<string>();
  for await (const { at } of new HintStore({ clock, engine, view }).all()) {
    hinted.add(nameOf(at.keyspace, at.key));
  }
  const absent = (name: string) => watermarks.objectAt(slotAtOf(name));
  const vote = await loadVote(engine);
  const accepted = vote?.accepted && decodeTopology(vote.accepted.value);
  const hasFlushed = (keyspace: KeyspaceNumber, dot: Dot) => {
    return covers(watermarks.keyspaceWatermarkOf(keyspace), dot);
  };
  return {
    objects,
    pages,
    logged: loggedObjectsIn(logs),
    absent,
    counts,
    hinted,
    topology,
    birth: vote?.birth,
    state: rollback.state,
    peerStates: new Map(view.members.map(({ name }, member) => [name, rollback.stateOf(member)])),
    accepted,
    hasFlushed,
  };
}

function loggedObjectsIn({ logs }: LogStore): Map<string, StoredObject[]> {
  const logged = new Map<string, StoredObject[]>();
  for (const { id, state } of logs) {
    for (const { items } of state.entries) {
      for (const reader = new ItemReader(id.keyspace, items); reader.next();) {
        const name = nameOf(id.keyspace, reader.key.view());
        const objects = logged.get(name) ?? [];
        logged.set(name, objects);
        objects.push(decodeObject(reader.value.view()));
      }
    }
  }
  return logged;
}

async function readObjects(
  engine: Engine,
  keyspace: KeyspaceNumber,
  { objects, pages }: Record<'objects' | 'pages', Map<string, StoredObject>>,
): Promise<void> {
  const slots = { fromSlot: 0 as Slot, toSlot: (SLOT_COUNT - 1) as Slot };
  let range: ScanRange | undefined = { keyspace, ...slots };
  while (range !== undefined) {
    const portion: ScanPortion = await engine.scan(range, { entriesMax: 1_000, bytesMax: 1 << 20 });
    for (const entry of portion.entries) {
      const [at, object] = [pageAt(entry), decodeObject(entry.value)];
      if (at === undefined) objects.set(nameOf(keyspace, entry.key), object);
      else pages.set(nameOfPage(keyspace, at), object);
    }
    range = portion.next;
  }
}

/**
 * Returns the stored object of a key or, for an absent key, the object that its purge watermark
 * implies.
 */
export function objectOn({ objects, absent }: DiskContents, name: string): StoredObject {
  return objects.get(name) ?? absent(name);
}

/** Whether the disk has the write, or knows that it is obsolete. */
export function knows(image: DiskContents, name: string, dot: Dot): boolean {
  return covers(objectOn(image, name).context, dot);
}

/** Like knows(), but a logged write also counts while it is only in the log, and marks its key. */
export function knowsOrMarks(image: DiskImage, name: string, dot: Dot): boolean {
  const logged = dot.actor === LOG ? image.logged.get(name) : undefined;
  return knows(image, name, dot) || (logged ?? []).some(({ context }) => covers(context, dot));
}

/**
 * Returns the name `keyspace/key`. The key is decoded as Latin-1 because intent keys may contain
 * arbitrary bytes.
 */
function nameOf(keyspace: KeyspaceNumber, key: Buffer): string {
  return `${keyspace}/${key.toString('latin1')}`;
}

export function nameOfPage(keyspace: KeyspaceNumber, { slot, id, page }: PageAt): string {
  return `${keyspace}/${slot}/${id}/${page}`;
}

export function slotAtOf(name: string) {
  const [keyspace] = name.split('/', 1) as [string];
  const key = Buffer.from(name.slice(keyspace.length + 1), 'latin1');
  return { keyspace: Number(keyspace) as KeyspaceNumber, slot: slotOf(key) };
}
