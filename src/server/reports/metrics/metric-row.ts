// How a metric is declared. Components count with plain integers, and a table says how to read them
// from a source, such as the node or its engine, at scrape time:
//
//   kvorum_members:                ['Members of the cluster.', 'members']
//   'kvorum_reads_total{outcome}': ['Reads, by outcome.', (node) => ({ ok: node.ok, … })]
//
// A name is in base units. A name that ends with `_total` is a counter, and any other name is a
// gauge.

import type { NodeMetrics } from '../../../cluster/node/metrics.ts';
import type { ProcessView } from '../process-view.ts';

/**
 * A value, or an object with a value for each value of the only label. Undefined values are
 * omitted. With several labels, it is an array with the labels and the `value` of each series,
 * which is 1 by default.
 */
export type Reading = number | object | undefined;

export interface MetricRow {
  readonly type: 'counter' | 'gauge';
  readonly name: string;
  readonly labels: readonly string[];
  readonly help: string;
  /** `node` is undefined while the node starts; then only the servers have values. */
  read(view: ProcessView, node: NodeMetrics | undefined): Reading;
}

/** A field of the source that holds the reading, or a function that computes it. */
type Reader<Source> =
  | { [Field in keyof Source]: Source[Field] extends Reading ? Field : never }[keyof Source]
  | ((source: Source) => Reading);

export function defineMetrics<Source>(
  findSource: (view: ProcessView, node: NodeMetrics | undefined) => Source | undefined,
  table: Readonly<Record<string, readonly [help: string, read: Reader<NoInfer<Source>>]>>,
): MetricRow[] {
  return Object.entries(table).map(([key, [help, reader]]) => {
    const [name = '', ...labels] = key.split(/[{,}]/).filter((part) => part !== '');
    const read: MetricRow['read'] = (view, node) => {
      const source = findSource(view, node);
      if (source === undefined) return undefined;
      return typeof reader === 'function'
        ? reader(source)
        : ((source as Source)[reader] as Reading);
    };
    return { type: name.endsWith('_total') ? 'counter' : 'gauge', name, labels, help, read };
  });
}

/** Returns how often each of the `kinds` occurs in `items`. */
export function countsOf(kinds: readonly string[], items: readonly string[]): Reading {
  const count = (kind: string) => items.filter((each) => each === kind).length;
  return Object.fromEntries(kinds.map((kind) => [kind, count(kind)]));
}

export function mapValues<T>(
  byLabel: ReadonlyMap<string, T>,
  read: (item: T) => number | undefined,
): Reading {
  return Object.fromEntries(Array.from(byLabel, ([label, item]) => [label, read(item)]));
}
