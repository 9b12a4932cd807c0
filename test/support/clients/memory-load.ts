// Workloads for the `--memory` tests, and a check of the memory bound documented in
// docs/operating/install.md.

import { ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RunningNode } from '../cluster-fixture.ts';
import { processMemory } from '../process-memory.ts';
import { BatchConnection, type Command } from './batch-connection.ts';

export const MIB = 1024 * 1024;
/** The fixed process overhead documented in docs/operating/install.md. */
const PROCESS_BYTES = 300 * MIB;
/** Time for which a client backs off after a rejected command. */
const BACK_OFF_MS = 200;
/** Errors of a node that is overloaded or waits for its peers. */
const TRANSIENT = /^(TRYAGAIN|CLUSTERDOWN|NOREPLICAS|ERR indeterminate)/;

export interface Load {
  /** Number of commands. */
  readonly count: number;
  readonly connections: number;
  /** Pipeline depth: the number of commands that a connection sends together. */
  readonly depth: number;
  readonly commandAt: (index: number) => Command;
  /** The reply that every command must get. */
  readonly expected?: Buffer;
}

/** Runs a load. Rejected commands are retried until every command has succeeded. */
export async function runLoad(node: RunningNode, load: Load): Promise<void> {
  let next = 0;
  const runConnection = async () => {
    const connection = await BatchConnection.open(node.port);
    try {
      while (next < load.count) {
        const first = next;
        next = Math.min(load.count, first + load.depth);
        const commands = Array.from({ length: next - first }, (_, i) => load.commandAt(first + i));
        await sendUntilServed(connection, commands, load.expected);
      }
    } finally {
      connection.close();
    }
  };
  await Promise.all(Array.from({ length: load.connections }, runConnection));
}

async function sendUntilServed(
  connection: BatchConnection,
  commands: readonly Command[],
  expected: Buffer | undefined,
): Promise<void> {
  for (let pending = commands; pending.length > 0;) {
    const replies = await connection.sendBatch(pending);
    for (const reply of replies) {
      if (reply instanceof ReplyError) ok(TRANSIENT.test(reply.text), reply.text);
      else if (expected !== undefined) ok(expected.equals(reply as Buffer), 'the value is intact');
    }
    pending = pending.filter((_, index) => replies[index] instanceof ReplyError);
    if (pending.length > 0) await setTimeout(BACK_OFF_MS);
  }
}

export interface DataSet {
  readonly keys: number;
  readonly valueBytes: number;
  readonly connections: number;
  readonly depth: number;
}

/** Writes all keys of a data set, and reads `reads` of them in a scattered order. */
export async function writeAndRead(node: RunningNode, set: DataSet, reads: number): Promise<void> {
  const { keys, valueBytes, connections, depth } = set;
  const value = randomBytes(valueBytes);
  const keyAt = (index: number) => `${valueBytes}:${(index * 7919) % keys}`;
  const write = (index: number) => ['SET', `${valueBytes}:${index}`, value];
  const read = (index: number) => ['GET', keyAt(index)];
  await runLoad(node, { count: keys, connections, depth, commandAt: write });
  await runLoad(node, { count: reads, connections, depth, commandAt: read, expected: value });
}

/**
 * Returns the memory that docs/operating/install.md allows for the connections of a data set, in
 * addition to the fixed overhead.
 */
export function connectionBytesOf({ connections, valueBytes }: DataSet): number {
  return 4 * connections * valueBytes;
}

/**
 * Asserts that the peak of each node's resident memory is within `memoryBytes` plus the stated
 * constant. Returns the peaks as text.
 */
export function checkPeaks(nodes: readonly RunningNode[], memoryBytes: number): string {
  const peaks = nodes.map(({ pid }) => processMemory(pid)?.peakBytes ?? Number.NaN);
  const text = `peaks of ${peaks.map((bytes) => Math.round(bytes / MIB)).join(', ')} MiB`;
  const bound = memoryBytes + PROCESS_BYTES;
  ok(Math.max(...peaks) <= bound, `${text}, but the bound is ${Math.round(bound / MIB)} MiB`);
  return text;
}
