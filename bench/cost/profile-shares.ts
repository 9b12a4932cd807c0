// Sums a heap or CPU profile by function, source file, folder and stage. The cost of a function of
// V8 or Node.js is charged to the function of Kvorum that called it. A heap profile charges an
// inlined function to its caller.

import { existsSync, readFileSync } from 'node:fs';
import type { HeapProfiler, Profiler, Runtime } from 'node:inspector';
import { SourceMap } from 'node:module';
import { basename, dirname } from 'node:path';
import { findStage } from './profile-stages.ts';

export const GROUPINGS = ['function', 'file', 'folder', 'stage'] as const;

/** The weight of the samples of one call stack, and the names by which it can be grouped. */
export interface Sample extends Record<(typeof GROUPINGS)[number], string> {
  readonly weight: number;
}

const sourceMaps = new Map<string, SourceMap | undefined>();

export function heapSamples({ head }: HeapProfiler.SamplingHeapProfile): Sample[] {
  const visit = (node: typeof head, callers: Runtime.CallFrame[]): Sample[] => {
    const stack = [...callers, node.callFrame];
    return [
      createSample(stack, node.selfSize),
      ...node.children.flatMap((child) => visit(child, stack)),
    ];
  };
  return visit(head, []);
}

export function cpuSamples({ nodes }: Profiler.Profile): Sample[] {
  const nodesById = new Map(nodes.map((node) => [node.id, node]));
  const visit = (id: number, callers: Runtime.CallFrame[]): Sample[] => {
    const { callFrame, hitCount = 0, children = [] } = nodesById.get(id) as Profiler.ProfileNode;
    if (callFrame.functionName === '(idle)') return [];
    const stack = [...callers, callFrame];
    return [createSample(stack, hitCount), ...children.flatMap((child) => visit(child, stack))];
  };
  return visit((nodes[0] as Profiler.ProfileNode).id, []);
}

/** Returns the fraction of the total weight that each group has, largest first. */
export function sumShares(
  samples: readonly Sample[],
  grouping: (typeof GROUPINGS)[number],
): [name: string, share: number][] {
  const total = samples.reduce((sum, { weight }) => sum + weight, 0);
  const shares = new Map<string, number>();
  for (const { [grouping]: name, weight } of samples) {
    if (weight > 0) shares.set(name, (shares.get(name) ?? 0) + weight / total);
  }
  return [...shares].sort((a, b) => b[1] - a[1]);
}

function createSample(stack: readonly Runtime.CallFrame[], weight: number): Sample {
  // Utilities such as ByteWriter are charged to their callers too.
  const index = stack.findLastIndex(
    (frame) => frame.url.startsWith('file:') && !locate(frame).file.startsWith('base/'),
  );
  const frame = stack[index];
  if (frame === undefined) {
    const name = nameOf(stack.at(-1) as Runtime.CallFrame);
    const file = name === '(garbage collector)' ? name : '(Node.js)';
    return { function: name, file, folder: file, stage: file, weight };
  }
  const { file, line } = locate(frame);
  const calls = stack
    .slice(index, index + 2)
    .map(nameOf)
    .join(' > ');
  const ownFrames = stack.filter(({ url }) => url.startsWith('file:'));
  const stage = findStage(ownFrames.map((each) => locate(each).file));
  return {
    function: `${basename(file)}:${line} ${calls}`,
    file,
    folder: dirname(file),
    stage,
    weight,
  };
}

function nameOf({ functionName }: Runtime.CallFrame): string {
  return functionName || '(anonymous)';
}

function locate({ url, lineNumber, columnNumber }: Runtime.CallFrame): {
  file: string;
  line: number;
} {
  const entry = loadSourceMap(url)?.findEntry(lineNumber, columnNumber);
  const isMapped = entry !== undefined && 'originalSource' in entry;
  return {
    file: (isMapped ? entry.originalSource : url).replace(/^.*\/(src|node_modules|program)\//, ''),
    line: 1 + (isMapped ? entry.originalLine : lineNumber),
  };
}

function loadSourceMap(url: string): SourceMap | undefined {
  if (!sourceMaps.has(url)) {
    const path = new URL(`${url}.map`);
    sourceMaps.set(
      url,
      existsSync(path) ? new SourceMap(JSON.parse(readFileSync(path, 'utf8'))) : undefined,
    );
  }
  return sourceMaps.get(url);
}
