// Measures the cost for two replicas with 10⁶ keys to find and repair K differing keys, compared
// with sending a list of all keys and versions.
//
//   npm run bench -- anti-entropy [--keys 1000000]
//
// Two storage engines run on the local disk, each with a replica and one side of the comparison.
// Their messages are encoded, decoded and counted as on the wire, but do not cross a socket. CPU
// time covers all threads of both sides. The differing keys have new versions on one side only and
// are spread over all slots.

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { showProgress } from '../scripts/progress.js';
import { ByteWriter } from '../src/base/bytes.ts';
import { openNodeDisk } from '../src/base/host/disk/node-disk.ts';
import { nodeClock } from '../src/base/host/node-clock.ts';
import { nodeJobs } from '../src/base/host/node-jobs.ts';
import { silentLog } from '../src/base/host/node-log.ts';
import { nodeRandom } from '../src/base/host/node-random.ts';
import type { ClusterId, NodeId } from '../src/base/ids.ts';
import type { MaybePromise } from '../src/base/maybe-promise.ts';
import { startOfSlot } from '../src/cluster/keyspace/listing/key-positions.ts';
import { scanReplica } from '../src/cluster/keyspace/listing/replica-scan.ts';
import { actorOf } from '../src/dynamo/causality/dot.ts';
import { encodeObject } from '../src/dynamo/causality/object-format.ts';
import type { VersionVector } from '../src/dynamo/causality/version-vector.ts';
import type { KeyAt } from '../src/dynamo/protocol/addressing.ts';
import { digestChange } from '../src/dynamo/protocol/key-digest.ts';
import { DEFAULT_KEYSPACE } from '../src/dynamo/protocol/keyspace.ts';
import { writeReply } from '../src/dynamo/protocol/messages/message-codec.ts';
import type { KeyPosition } from '../src/dynamo/protocol/request.ts';
import { AntiEntropy } from '../src/dynamo/replication/repair/anti-entropy.ts';
import type { MergeResult } from '../src/dynamo/replication/replica/replica.ts';
import { slotOf } from '../src/dynamo/ring/slot.ts';
import { openEngine, STORAGE_JOBS } from '../src/parts/storage/open-engine.ts';
import { SlotDigests } from '../src/parts/storage/slot-summary.ts';
import { FRAME_BYTES, Side, Traffic } from '../test/support/replication/test-sides.ts';

type Print = (line: string) => void;

const DIFFERING = [0, 1, 10, 1_000, 100_000];
const VALUE = Buffer.alloc(100, 'v');
const KEYSPACE = DEFAULT_KEYSPACE;
const DIGEST_UPDATES = 5_000_000;
/** The size of a key, which any reconciliation must send at least once. */
const KEY_BYTES = 16;

interface OpenSide {
  readonly side: Side;
  close(): Promise<void>;
}

async function openSide(directory: string, self: number): Promise<OpenSide> {
  const sideDirectory = join(directory, String(self));
  const jobs = nodeJobs({ directory: sideDirectory, modules: STORAGE_JOBS });
  const disk = await openNodeDisk(sideDirectory);
  const host = { disk, jobs, clock: nodeClock(), log: silentLog, random: nodeRandom() };
  const owner = {
    clusterId: 'ae'.repeat(16) as ClusterId,
    nodeId: `a${self}`.repeat(20) as NodeId,
  };
  const engine = await openEngine(host, owner);
  const side = new Side(self, engine, host.clock);
  return { side, close: () => engine.close().then(() => jobs.close()) };
}

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
    },
  });
  const keys = Number(values.keys);
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-bench-'));
  const sides = [await openSide(directory, 0), await openSide(directory, 1)] as const;
  // Keep the process alive explicitly, because a node's timers do not.
  const keepAlive = setInterval(() => {}, 1_000);
  try {
    const lines = await measure(sides[0].side, sides[1].side, keys);
    for (const line of lines) print(line);
  } finally {
    clearInterval(keepAlive);
    await Promise.all(sides.map((each) => each.close()));
    await rm(directory, { recursive: true });
  }
}

async function measure(local: Side, remote: Side, keys: number): Promise<string[]> {
  let filled = 0;
  const end = showProgress('anti-entropy', () => `${count(filled)} keys written`);
  for (const side of [local, remote]) {
    for (let n = 0; n < keys; n++) {
      const { sequence } = await write(side, n, 1);
      filled += 1;
      if (n % 4_096 === 0) await side.engine.whenDurable(sequence);
    }
  }
  end('written');
  remote.meet(local);
  const listing = process.cpuUsage();
  const listed = await listBytes(local);
  const listSeconds = cpuSeconds(listing);
  const titles = ['bytes', 'slots', 'keys', 'objects', 'of the list'];
  const lines = [
    `two replicas of ${count(keys)} keys of ${KEY_BYTES} bytes; the list of all keys and versions`,
    `of a replica has ${count(listed)} bytes, and takes ${listSeconds} s of CPU time to build`,
    '',
    row('differ', [...titles, 'messages', 'CPU, s', 'time, s']),
  ];
  for (const [pass, differing] of DIFFERING.entries()) {
    if (differing > keys) continue;
    for (let i = 0; i < differing; i++)
      await write(local, Math.floor((i * keys) / differing), pass + 2);
    lines.push(row(count(differing), await measureRepair(local, remote, listed)));
  }
  return [
    ...lines,
    '',
    `digest maintenance per write: ${measureDigestUpdateNs(DIGEST_UPDATES).toFixed(0)} ns`,
    'slots, keys, objects: the bytes to find differing slots, to find their keys, and to copy them',
  ];
}

/** Returns the time in nanoseconds to update the digests of a key and its slot. */
function measureDigestUpdateNs(writes: number): number {
  const digests = new SlotDigests();
  const keys = Array.from({ length: 1_024 }, (_, n) => keyAt(n));
  const contextAt = (counter: number): VersionVector => [{ actor: actorOf(9, 1), counter }];
  const [before, after] = [contextAt(1), contextAt(2)];
  const startMs = performance.now();
  for (let n = 0; n < writes; n++) {
    const at = keys[n % keys.length] as KeyAt;
    const { high, low } = digestChange(7, at, before, after);
    digests.fold(at, high, low);
  }
  return ((performance.now() - startMs) * 1e6) / writes;
}

/** Repairs all differences, and returns the cost as the cells of a table row. */
async function measureRepair(local: Side, remote: Side, listed: number): Promise<string[]> {
  const traffic = new Traffic();
  local.traffic = traffic;
  const startMs = performance.now();
  const cpu = process.cpuUsage();
  await repair(local, remote);
  const seconds = cpuSeconds(cpu);
  const bytes = [
    traffic.bytes,
    traffic.bytesOf('compare-digests'),
    traffic.bytesOf(
      'read-sync-points',
      'compare-changes',
      'compare-range-buckets',
      'compare-ranges',
    ),
    traffic.bytesOf('store-copy', 'store-many', 'read-object'),
  ];
  return [
    ...bytes.map(count),
    `${((100 * traffic.bytes) / listed).toFixed(3)} %`,
    count(traffic.messages),
    seconds,
    ((performance.now() - startMs) / 1_000).toFixed(2),
  ];
}

/** CPU time of all threads since `since`. */
function cpuSeconds(since: NodeJS.CpuUsage): string {
  const { user, system } = process.cpuUsage(since);
  return ((user + system) / 1e6).toFixed(2);
}

/** Runs anti-entropy until both replicas are in sync. */
async function repair(local: Side, remote: Side): Promise<void> {
  const antiEntropy = new AntiEntropy(local.context, local.meet(remote), { periodMs: 1 });
  const sinceMs = Date.now();
  antiEntropy.start();
  for (;;) {
    const state = antiEntropy.states.get(1);
    if (state !== undefined && state.inSyncMs >= sinceMs) break;
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  antiEntropy.close();
}

/** Writes key `n` as node 1 would, each time with the context of its previous write. */
function write(side: Side, n: number, counter: number): MaybePromise<MergeResult> {
  const at = keyAt(n);
  const dot = { actor: actorOf(9, 1), counter: n * 16 + counter };
  const sibling = { dot, time: counter, expiresAt: 0, isTombstone: false, value: VALUE };
  const object = encodeObject({ context: [dot], siblings: [sibling] });
  return side.replica.merge(KEYSPACE, at, object, { source: 'other-nodes' });
}

function keyAt(n: number): KeyAt {
  const key = Buffer.from(`key:${String(n).padStart(KEY_BYTES - 4, '0')}`);
  return { keyspace: KEYSPACE.number, slot: slotOf(key), key };
}

/** Returns the wire size of a complete list of keys and versions. */
async function listBytes(side: Side): Promise<number> {
  let bytes = 0;
  const request = { kind: 'scan-keys', keyspace: KEYSPACE.number, count: 10_000 } as const;
  const toSlot = 16_383 as KeyAt['slot'];
  let from: KeyPosition | undefined = startOfSlot(0);
  while (from !== undefined) {
    const listing = await scanReplica(side.context, { ...request, from, toSlot });
    const writer = new ByteWriter();
    writeReply(writer, listing);
    bytes += writer.length + FRAME_BYTES;
    from = listing.next;
  }
  return bytes;
}

function count(number: number): string {
  return number.toLocaleString('en');
}

function row(title: string, cells: readonly string[]): string {
  return `${title.padEnd(8)}${cells.map((cell) => cell.padStart(12)).join('')}`;
}
