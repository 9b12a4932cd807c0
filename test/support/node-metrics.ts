// Reads the metrics of a running node: `name{label="x"}` → value.

import { text } from 'node:stream/consumers';
import { openResponse } from '../../src/tools/admin/http-request.ts';
import type { ReachableNode } from './test-cluster.ts';

/**
 * Looks up the value of a sample. `ifAbsent` is the default for samples that are exported only
 * while they are not 0.
 */
type Metrics = (sample: string, ifAbsent?: number) => number;

const TIMEOUT_MS = 60_000;

/** Returns one line for each sample. */
export async function metricLinesOf(node: ReachableNode): Promise<string[]> {
  const url = new URL('/metrics', node.httpUrl);
  const page = await text(
    await openResponse({ url, method: 'GET', timeoutMs: TIMEOUT_MS, tls: node.tls }),
  );
  return page.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
}

export async function metricsOf(node: ReachableNode): Promise<Metrics> {
  const lines = await metricLinesOf(node);
  const samples = new Map(
    lines.map((line) => {
      const space = line.lastIndexOf(' ');
      return [line.slice(0, space), Number(line.slice(space + 1))] as const;
    }),
  );
  return (sample, ifAbsent) => {
    const value = samples.get(sample) ?? ifAbsent;
    if (value === undefined) throw new Error(`${node.name} has no metric ${sample}`);
    return value;
  };
}
