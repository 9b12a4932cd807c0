// Connections to the shared cluster and to a new reference server, which get the same commands.

import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { splitInlineWords } from '../../src/base/inline-words.ts';
import type { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { resetSharedCluster } from '../support/shapes/shared-cluster.ts';
import type { Observed } from './test-intended-differences.ts';
import { type Reference, TestRedisServer } from './test-redis-server.ts';
import { formatWire, WireClient, type Words } from './test-wire-client.ts';

export const TRANSCRIPTS = new URL('testdata/', import.meta.url);

export interface Servers {
  readonly cluster: ShapedCluster;
  readonly redis: TestRedisServer;
}

/** Returns two servers without data. The reference server stops when the test ends. */
export async function useServers(t: TestContext, reference: Reference): Promise<Servers> {
  const cluster = await resetSharedCluster();
  const redis = await TestRedisServer.start(undefined, [], reference);
  t.after(() => redis.stop());
  return { cluster, redis };
}

export class ServerPair {
  readonly ours: WireClient;
  readonly theirs: WireClient;

  /** `endpoint` is the index of an endpoint of the cluster. */
  constructor(t: TestContext, { cluster, redis }: Servers, endpoint = 0) {
    this.ours = new WireClient(cluster.endpoint(endpoint).port);
    this.theirs = new WireClient(redis.port);
    t.after(() => {
      this.ours.close();
      this.theirs.close();
    });
  }

  /** Sends a command to both servers. */
  async call(...words: Words): Promise<Observed> {
    const ours = formatWire(await this.ours.call(...words));
    return { words, ours, theirs: formatWire(await this.theirs.call(...words)) };
  }
}

/** Returns the commands of a file in testdata/. */
export function readTranscript(name: string): Words[] {
  return readFileSync(new URL(name, TRANSCRIPTS), 'utf8').trimEnd().split('\n').map(splitLine);
}

/** Splits a line as redis-cli does. */
export function splitLine(line: string): Words {
  const words = splitInlineWords(Buffer.from(line, 'latin1')) ?? [];
  return words.map((word) => word.toString('latin1'));
}
