// Canaries are deliberately broken clusters. Each canary must be detected by the oracle it targets;
// otherwise that oracle proves nothing. The product has no switch for these faults: either a
// saboteur wraps a node's host, or a client sends something other than what it records.

import { ByteReader, ByteWriter } from '../../src/base/bytes.ts';
import type { DiskFile, Endpoint, Host, Receiver, Sender } from '../../src/base/host/host.ts';
import { type Address, SLOT_COUNT, type Slot } from '../../src/base/ids.ts';
import { SlotSet } from '../../src/base/slot-set.ts';
import { EMPTY_VECTOR } from '../../src/dynamo/causality/version-vector.ts';
import { isEnvelope } from '../../src/dynamo/protocol/wire/envelope.ts';
import {
  type Message,
  readHeader,
  readMessage,
  setTime,
  writeHeader,
  writeMessage,
} from '../../src/dynamo/protocol/wire/wire.ts';
import { Summary } from '../../src/parts/storage/slot-summary.ts';
import {
  decodeManifest,
  encodeManifest,
  MANIFEST_NAME,
} from '../../src/parts/storage/tables/manifest.ts';
import { LATEST, type Saboteur } from '../cluster/cluster.ts';
import { onlyFaults } from '../faults/fault-profile.ts';
import type { ScenarioOptions } from '../runs/scenario.ts';

/**
 * Storage options under which the memtable never fills up, because flushed writes would survive the
 * loss of the log's tail.
 */
const UNFLUSHED = { memtableBytesMax: 256 * 1024, blockCacheBytes: 4 * 1024 };

/** Upper bound on a node's monotonic clock at its first start in a run. */
const FIRST_START_MS_MAX = 13_000;

/** Only permanent data is written, so that no delete, expiry or flush hides the defect. */
const WITHOUT_FAULTS = { faultProfile: onlyFaults(), load: { isLasting: true } };
/** Replicas miss writes, and fallbacks take their place. */
const WITH_OUTAGES = { ...WITHOUT_FAULTS, faultProfile: onlyFaults('hasPartitions', 'hasCrashes') };
/** Almost every write shows the defect. */
const LIGHT_LOAD = { clients: 2, sessions: 0, pipelines: 0, thinkMs: [5, 30] } as const;
const FEW_WRITES = { faultProfile: onlyFaults(), load: { ...LIGHT_LOAD, isLasting: true } };
/** The oracle reports after a long wait, in which tiny tables would be compacted and scrubbed. */
const LONG_WAIT = { storage: UNFLUSHED, faultProfile: onlyFaults(), load: LIGHT_LOAD };

export interface Canary {
  readonly name: string;
  /** Matches the finding that the oracle must report. */
  readonly caughtAs: RegExp;
  readonly options: ScenarioOptions;
  /** The seed at which the search begins, because earlier seeds miss the defect. */
  readonly firstSeed?: number;
}

export const CANARIES: readonly Canary[] = [
  {
    name: 'a disk that acknowledges syncs without syncing',
    caughtAs: /^lost:/,
    options: { saboteur: lyingDisk, storage: UNFLUSHED, faultProfile: onlyFaults('hasPowerCuts') },
    firstSeed: 2,
  },
  {
    name: 'a disk that acknowledges syncs without syncing, checked at acknowledgement',
    caughtAs: /^dishonest:/,
    options: { saboteur: lyingDisk, storage: UNFLUSHED, faultProfile: onlyFaults() },
  },
  {
    name: 'a replica that discards all writes it receives',
    caughtAs: /^differs:/,
    options: { saboteur: onlyOn('n2', (host) => tampering(host, { hear: misdirectWrites })) },
  },
  {
    name: 'a fallback that stores copies without hints',
    caughtAs: /^left behind:/,
    options: {
      ...WITH_OUTAGES,
      saboteur: (host) => tampering(host, { hear: withoutHint }),
      nodes: 5,
    },
  },
  {
    name: 'a fallback that stores copies without hints, checked at acknowledgement',
    caughtAs: /^unaccounted:/,
    options: {
      ...WITH_OUTAGES,
      saboteur: (host) => tampering(host, { hear: withoutHint }),
      nodes: 5,
      load: { isLasting: true, inspectionChance: 0.2 },
    },
  },
  {
    name: 'coordinators that report every write as indeterminate',
    caughtAs: /^not served:/,
    options: {
      ...LONG_WAIT,
      saboteur: (host) => tampering(host, { say: asIndeterminate }),
      nodes: 5,
    },
  },
  {
    name: 'followers that confirm no entry of the replicated log',
    caughtAs: /^no progress:/,
    options: {
      saboteur: withoutAppends,
      faultProfile: onlyFaults(),
      load: { ...LIGHT_LOAD, linear: 2 },
    },
  },
  {
    name: 'nodes whose anti-entropy never finds a difference',
    caughtAs: /^differs:/,
    options: { ...WITH_OUTAGES, saboteur: (host) => tampering(host, { hear: withoutDifferences }) },
  },
  {
    name: 'a node that stores no copies',
    caughtAs: /^undelivered:/,
    options: {
      ...LONG_WAIT,
      saboteur: onlyOn('n1', (host) => tampering(host, { hear: turnStoresIntoReads })),
    },
  },
  {
    name: 'a cluster that never completes a purge',
    caughtAs: /^not forgotten:/,
    options: { ...LONG_WAIT, saboteur: (host) => tampering(host, { hear: withoutPurge }) },
  },
  {
    name: 'a client that records contexts but sends none: false siblings',
    caughtAs: /^false siblings:/,
    options: { ...WITHOUT_FAULTS, sends: () => [] },
  },
  {
    name: 'a client that records contexts but sends none: replaced values survive',
    caughtAs: /^came back:/,
    options: { ...WITHOUT_FAULTS, sends: () => [] },
  },
  {
    name: 'a disk that loses a table',
    caughtAs: /^forgotten:/,
    options: { ...WITHOUT_FAULTS, saboteur: onlyOn('n1', withoutFirstTable) },
  },
  {
    name: 'nodes that report every key as missing',
    caughtAs: /^stale:/,
    options: { saboteur: (host) => tampering(host, { say: withoutVersion }) },
  },
  {
    name: 'a disk that acknowledges syncs without syncing, checked on reads',
    caughtAs: /^premature:/,
    options: { saboteur: lyingDisk, storage: UNFLUSHED, faultProfile: onlyFaults('hasClogs') },
  },
  {
    name: 'a node whose key counts are wrong',
    caughtAs: /^miscounted:/,
    options: { ...FEW_WRITES, saboteur: onlyOn('n1', withWrongKeyCount) },
  },
  {
    name: 'a client that claims a session but sends no session token',
    caughtAs: /^session:/,
    options: { after: () => undefined },
    firstSeed: 4,
  },
  {
    name: 'a client that writes a key while its pipeline is still reading it',
    caughtAs: /^out of order:.* wrote later/,
    options: {
      faultProfile: onlyFaults(),
      isHasty: true,
      load: { pipelines: 6, thinkMs: [5, 30] },
    },
  },
  {
    name: 'nodes that never report other writes they know of',
    caughtAs: /^(came back|stale): .*1\/blind/,
    options: {
      saboteur: (host) => tampering(host, { say: withoutContexts }),
      // An exclusive put hides an earlier put without a report, unless its clock is behind.
      faultProfile: onlyFaults('hasSlowNetwork', 'hasSkewedClocks'),
      load: { pipelines: 6, thinkMs: [5, 30] },
    },
    firstSeed: 4,
  },
  {
    name: 'a node that adopts topologies other than the decided ones',
    caughtAs: /^two topologies:/,
    options: {
      saboteur: onlyOn('n2', (host) => tampering(host, { hear: withOtherTopology })),
      faultProfile: onlyFaults('hasMoves'),
    },
  },
  {
    name: 'a coordinator that reports applied writes as not applied',
    caughtAs: /^phantom:/,
    options: { ...FEW_WRITES, saboteur: (host) => tampering(host, { say: asNotApplied }) },
  },
];

function onlyOn(name: string, saboteur: (host: Host) => Host): Saboteur {
  return (host, node) => (node === name ? saboteur(host) : host);
}

/**
 * Drops everything that is appended to a log after the first sync, which covers the header. Applies
 * only to the node's first incarnation, because after a clean shutdown a node refuses to open a log
 * that has lost its tail.
 */
function lyingDisk(host: Host): Host {
  if (host.clock.monotonicMs() > FIRST_START_MS_MAX) return host;
  return withFiles(host, 'log', (file) => {
    let lostBytes = 0;
    let isPastHeader = file.size() > 0;
    return {
      size: () => file.size() + lostBytes,
      append: async (bytes) => {
        if (!isPastHeader) return file.append(bytes);
        lostBytes += bytes.length;
      },
      writeThrough: async (bytes, offset) => {
        lostBytes = Math.max(lostBytes, offset + bytes.length - file.size());
      },
      sync: async () => {
        isPastHeader = true;
        return file.sync();
      },
    };
  });
}

/** Makes every manifest count one extra key in one slot. */
function withWrongKeyCount(host: Host): Host {
  return withFiles(host, MANIFEST_NAME, (file) => ({
    append: (bytes) => {
      const manifest = decodeManifest(bytes);
      const summary = Summary.from(manifest.summary);
      summary.counts.grow({ keyspace: LATEST, slot: 0 as Slot }, 1);
      return file.append(encodeManifest({ ...manifest, summary: summary.sealed() }));
    },
  }));
}

/** Removes the first table from every manifest. */
function withoutFirstTable(host: Host): Host {
  return withFiles(host, MANIFEST_NAME, (file) => ({
    append: (bytes) => {
      const manifest = decodeManifest(bytes);
      return file.append(encodeManifest({ ...manifest, tables: manifest.tables.slice(1) }));
    },
  }));
}

/** Replaces some methods of all files whose names begin with `prefix`. */
function withFiles(
  host: Host,
  prefix: string,
  replace: (file: DiskFile) => Partial<DiskFile>,
): Host {
  const { disk } = host;
  const opened = (file: DiskFile): DiskFile => {
    if (!file.name.startsWith(prefix)) return file;
    return withReplacedMethods(file, replace(file));
  };
  const create = async (name: string) => opened(await disk.create(name));
  const open = async (name: string) => opened(await disk.open(name));
  return { ...host, disk: withReplacedMethods(disk, { create, open }) };
}

/** Returns a proxy for `whole` in which some methods are replaced. */
function withReplacedMethods<T extends object>(whole: T, replaced: Partial<T>): T {
  return new Proxy(whole, {
    get(target, name) {
      if (name in replaced) return Reflect.get(replaced, name);
      const member = Reflect.get(target, name, target);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}

interface Tampering {
  readonly hear?: (message: Message) => Message;
  readonly say?: (message: Message) => Message;
}

/** Returns a host that alters the messages that the node receives (`hear`) or sends (`say`). */
export function tampering(host: Host, { hear, say }: Tampering): Host {
  const wrapReceiver = (receiver: Receiver): Receiver => ({
    onFrame: (frame, from) => receiver.onFrame(changed(frame, hear), from),
    onLost: (peer) => receiver.onLost(peer),
  });
  const wrapEndpoint = (endpoint: Endpoint): Endpoint => ({
    address: endpoint.address,
    send: (to, frame, channel) => endpoint.send(to, changed(Buffer.from(frame), say), channel),
    connect: (to, channel) => endpoint.connect(to, channel),
    reconnect: (...silent) => endpoint.reconnect(...silent),
    close: () => endpoint.close(),
  });
  return {
    ...host,
    network: {
      open: async (address, receiver) =>
        wrapEndpoint(await host.network.open(address, wrapReceiver(receiver))),
    },
  };
}

function changed(frame: Buffer, change: ((message: Message) => Message) | undefined): Buffer {
  if (change === undefined || isEnvelope(frame)) return frame;
  const r = new ByteReader(frame);
  const w = new ByteWriter();
  const header = readHeader(r);
  writeHeader(w, header);
  setTime(w, header.time);
  while (r.left > 0) writeMessage(w, change(readMessage(r)));
  return w.copy();
}

/**
 * Redirects a single copy to another key and empties a batch, so that the node acknowledges writes
 * that it does not have.
 */
function misdirectWrites(message: Message): Message {
  if (message.kind !== 'request') return message;
  const { request } = message;
  if (request.kind === 'store-many') {
    return { ...message, request: { ...request, items: Buffer.alloc(0) } };
  }
  if (request.kind !== 'store-copy') return message;
  return { ...message, request: { ...request, key: Buffer.from('elsewhere') } };
}

function withoutVersion(message: Message): Message {
  if (message.kind !== 'reply' || message.reply.kind !== 'version') return message;
  return { ...message, reply: { kind: 'version', version: undefined } };
}

function withoutHint(message: Message): Message {
  if (message.kind !== 'request' || message.request.kind !== 'store-hint') return message;
  return { ...message, request: { ...message.request, kind: 'store-copy' } };
}

function withoutPurge(message: Message): Message {
  if (message.kind !== 'request' || message.request.kind !== 'open-purge') return message;
  const { keyspace } = message.request;
  const slots = Buffer.alloc(SLOT_COUNT / 8);
  return { ...message, request: { kind: 'count-keys', keyspace, slots } };
}

/** Makes a node omit purge watermarks for absent keys. Used by tombstone-gc.long.test.ts. */
export function hidingWatermarks(host: Host): Host {
  return tampering(host, { say: withoutWatermark });
}

function withoutWatermark(message: Message): Message {
  if (message.kind !== 'reply') return message;
  const { reply } = message;
  if (reply.kind === 'version' && reply.version?.siblings.length === 0) {
    return { ...message, reply: { ...reply, version: undefined } };
  }
  return message;
}

/** Makes a node hide that it is being rebuilt. Used by rebuild.test.ts. */
export function hidingRebuild(host: Host): Host {
  return tampering(host, { say: withoutRebuildingFlag });
}

function withoutRebuildingFlag(message: Message): Message {
  if (message.kind !== 'reply' || message.reply.kind !== 'version') return message;
  const { kind, version } = message.reply;
  return { ...message, reply: { kind, version } };
}

/** Records all frames that a node receives, to deliver them again in a later incarnation. */
export class FrameReplay {
  readonly #frames: [frame: Buffer, from: Sender][] = [];
  #receiver: Receiver | undefined;
  readonly saboteur = (host: Host): Host => {
    const wrapReceiver = (receiver: Receiver): Receiver => ({
      onFrame: (frame, from) => {
        this.#frames.push([Buffer.from(frame), from]);
        receiver.onFrame(frame, from);
      },
      onLost: (peer) => receiver.onLost(peer),
    });
    const open = (address: Address, receiver: Receiver) => {
      this.#receiver = receiver;
      return host.network.open(address, wrapReceiver(receiver));
    };
    return { ...host, network: { open } };
  };

  replay(): void {
    for (const wrapReceiver of this.#frames.splice(0)) this.#receiver?.onFrame(...wrapReceiver);
  }
}

/**
 * Alters the topology in a message by renaming rack r1, which holds all machines of a simulated
 * cluster.
 */
function withOtherTopology(message: Message): Message {
  const changed = (topology: Buffer | undefined) => {
    return topology && Buffer.from(topology.toString().replaceAll('"r1"', '"r2"'));
  };
  if (message.kind === 'reply' && message.reply.kind === 'topology') {
    const { reply } = message;
    return { ...message, reply: { ...reply, topology: changed(reply.topology) } };
  }
  if (message.kind !== 'request' || message.request.kind !== 'exchange-topology') return message;
  const { request } = message;
  return { ...message, request: { ...request, topology: changed(request.topology) } };
}

/**
 * Makes a node ignore topologies from its peers while reporting that it has adopted them and handed
 * over all due slots. Used by move-rules.long.test.ts.
 */
export function feigningTopologies(host: Host): Host {
  let epoch = 1;
  const hear = (message: Message): Message => {
    if (message.kind === 'reply' && message.reply.kind === 'topology') {
      return { ...message, reply: { ...message.reply, topology: undefined } };
    }
    if (message.kind !== 'request' || message.request.kind !== 'exchange-topology') return message;
    epoch = Math.max(epoch, message.request.epoch);
    return { ...message, request: { ...message.request, topology: undefined } };
  };
  const say = (message: Message): Message => {
    if (message.kind === 'gossip' && message.gossip.kind !== 'digest') {
      const heartbeats = message.gossip.heartbeats.map((each) => ({ ...each, epoch }));
      return { ...message, gossip: { ...message.gossip, heartbeats } };
    }
    if (message.kind !== 'reply' || message.reply.kind !== 'topology') return message;
    const handedOver = SlotSet.ALL.toBits();
    return { ...message, reply: { ...message.reply, taken: epoch, handedOver } };
  };
  return tampering(host, { hear, say });
}

function withoutDifferences(message: Message): Message {
  if (message.kind !== 'reply' || message.reply.kind !== 'digests') return message;
  return { ...message, reply: { kind: 'digests', nodes: [] } };
}

/**
 * Turns store requests into reads, so that the node responds with its version instead of storing
 * the copy.
 */
function turnStoresIntoReads(message: Message): Message {
  if (message.kind !== 'request') return message;
  const { request } = message;
  if (request.kind === 'store-many') {
    return { ...message, request: { ...request, kind: 'compare-many' } };
  }
  if (request.kind !== 'store-copy') return message;
  const { keyspace, slot, key } = request;
  return { ...message, request: { kind: 'read-version', keyspace, slot, key } };
}

/**
 * Makes a coordinator believe that every replica holds exactly the version it sent. Used by
 * pruning.test.ts.
 */
export function hidingContexts(host: Host): Host {
  return tampering(host, { hear: withoutContexts });
}

/** Strips contexts from store responses, so that the replica appears to know of no other write. */
function withoutContexts(message: Message): Message {
  if (message.kind !== 'reply') return message;
  const { kind } = message.reply;
  if (kind === 'stored') return { ...message, reply: { kind, context: EMPTY_VECTOR } };
  return kind === 'stored-many' ? { ...message, reply: { kind, others: [] } } : message;
}

/** Makes a node reject the entries of every leader. Also used by progress-oracle.test.ts. */
export function withoutAppends(host: Host): Host {
  const say = (message: Message): Message => {
    if (message.kind !== 'reply' || message.reply.kind !== 'log-appended') return message;
    return { ...message, reply: { kind: 'refused', code: 'OVERLOADED', why: 'canary', fix: '' } };
  };
  return tampering(host, { say });
}

function asIndeterminate(message: Message): Message {
  if (message.kind !== 'reply' || message.reply.kind !== 'wrote') return message;
  const outcome = { kind: 'indeterminate', needed: 2, got: 1 } as const;
  return { ...message, reply: { kind: 'wrote', outcome } };
}

function asNotApplied(message: Message): Message {
  if (message.kind !== 'reply' || message.reply.kind !== 'wrote') return message;
  if (message.reply.outcome.kind !== 'ok') return message;
  return {
    ...message,
    reply: { kind: 'wrote', outcome: { kind: 'not-applied', needed: 2, got: 1 } },
  };
}
