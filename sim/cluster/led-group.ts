// Test fixture: a cluster in which n1 leads the replica group of one key. Anti-entropy is off after
// the start, so that only the log can have brought about what a test observes.

import { equal } from 'node:assert/strict';
import { ByteReader } from '../../src/base/bytes.ts';
import type { Host } from '../../src/base/host/host.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { DISK_STATES_BYTES } from '../../src/dynamo/protocol/disk-state.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../src/dynamo/protocol/messages/messages.ts';
import type { CommandStream } from '../../src/dynamo/protocol/request.ts';
import { readHeader, readMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import type { Edit } from '../../src/parts/datatypes/strings/edit.ts';
import type { EngineOptions } from '../../src/parts/storage/open-engine.ts';
import { SimWorld } from '../world/sim-host.ts';
import { LATEST as keyspace, SimCluster } from './cluster.ts';
import { registerRunner } from './test-transactions.ts';

export const KEY = Buffer.from('k');

/** Starts a cluster in which n1 leads the group of `KEY`, if it is a member. The value is "0". */
export async function startLedGroup(
  size = 3,
  definition = DEFAULT_KEYSPACE,
  storage: EngineOptions = {},
) {
  const world = new SimWorld(1);
  const hosts = new Map<string, Host>();
  const cluster = new SimCluster(world, size, {
    ...{ storage, keyspaces: [definition], antiEntropyMs: 3_600_000 },
    onStart: (node, name, host) => {
      hosts.set(name, host);
      return registerRunner(node, name, host);
    },
  });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt());
  const node = (name: string) => cluster.node(name) as Node;
  const edit = async (name: string, edit: Edit['name'], word: string, stream?: CommandStream) => {
    const change = { kind: 'edit', name: edit, words: [Buffer.from(word)] } as const;
    return (await node(name).write({ keyspace, key: KEY, change, stream })).kind;
  };
  const append = (name: string, text: string) => world.settle(edit(name, 'append', text));
  /** A read with a stream goes to the leader. */
  const read = async (name: string, stream?: CommandStream) => {
    const outcome = await world.settle(node(name).get({ keyspace, key: KEY, stream }));
    return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
  };
  const whenDown = (observer: string, name: string) => {
    return world.runUntil(() => !cluster.wouldSendTo(observer, name));
  };
  const restart = async (name: string) => {
    await world.settle(cluster.start(name));
    const up = () => cluster.names.filter((each) => cluster.node(each) !== undefined);
    await world.runUntil(() => up().every((a) => up().every((b) => cluster.wouldSendTo(a, b))));
  };
  equal(await append('n1', '0'), 'ok');
  await world.runFor(200);
  return { world, cluster, hosts, node, edit, append, read, whenDown, restart };
}

export function requestsIn(frame: Buffer): Request[] {
  const r = new ByteReader(frame);
  const requests: Request[] = [];
  for (readHeader(r); r.left > 0;) {
    const message = readMessage(r);
    if (message.kind === 'request') requests.push(message.request);
  }
  return requests;
}

/**
 * Erases the disk states from all frames, so that no node learns of a rollback from its peers, as
 * if all its witnesses had been restored too.
 */
export function hideRollbacks({ network }: SimWorld): void {
  network.onFrame = (_from, _to, frame) => {
    const r = new ByteReader(frame);
    const { clusterMs, diskStates } = readHeader(r);
    // The cluster time follows the disk states, as a mark and six bytes.
    const end = clusterMs === undefined ? r.at : r.at - 7;
    if (diskStates !== undefined) frame.fill(0, end - DISK_STATES_BYTES + 1, end);
  };
}

/** Makes the network lose the frames with certain requests. Returns a function to end that. */
export function loseRequests(
  { network }: SimWorld,
  isLost: (request: Request, from: string, to: string) => boolean,
): () => void {
  let filter = isLost;
  network.onFrame = (from, to, frame) => {
    const lost = requestsIn(frame).filter((request) => filter(request, from, to));
    network.setLink(from, to, { lossChance: lost.length > 0 ? 1 : 0 });
  };
  return () => {
    filter = () => false;
  };
}
