// The definition of a metric in /metrics: its name in base units, its HELP text, and a function
// that reads the value at scrape time.

import type { Histogram, NodeMetrics } from '../../node/metrics.ts';
import type { NodeView } from './node-view.ts';

export interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

export interface MetricRow {
  readonly type: 'counter' | 'gauge';
  readonly name: string;
  readonly help: string;
  /**
   * The label name, for metrics whose samples come and go. If omitted, the label names are taken
   * from the samples that exist at startup.
   */
  readonly label?: string;
  /**
   * Reads the metric's samples. `node` is undefined while the node starts; then only the servers
   * have samples.
   */
  readonly read: (view: NodeView, node: NodeMetrics | undefined) => readonly Sample[];
}

export interface HistogramRow {
  readonly name: string;
  readonly help: string;
  readonly read: (node: NodeMetrics) => Histogram;
}

export const counter = (name: string, help: string, read: MetricRow['read']): MetricRow => {
  return { type: 'counter', name, help, read };
};

export const gauge = (name: string, help: string, read: MetricRow['read']): MetricRow => {
  return { type: 'gauge', name, help, read };
};

/** Returns a reader for a single node value. It yields no sample while the node is starting. */
export const ofNode = (value: (node: NodeMetrics) => number): MetricRow['read'] => {
  return (_, node) => (node === undefined ? [] : unlabelled(value(node)));
};

export const ofResp = (value: (resp: NodeView['resp']) => number): MetricRow['read'] => {
  return (view) => unlabelled(value(view.resp));
};

/** Defines a gauge with one sample for each peer that has a value. */
export function gaugeByNode<T>(
  name: string,
  help: string,
  byName: (node: NodeMetrics) => ReadonlyMap<string, T>,
  value: (of: T) => number,
): MetricRow {
  const read: MetricRow['read'] = (_, node) => {
    const named = node === undefined ? [] : [...byName(node)];
    return named.map(([other, of]) => ({ labels: { node: other }, value: value(of) }));
  };
  return { ...gauge(name, help, read), label: 'node' };
}

export function unlabelled(value: number): Sample[] {
  return [{ labels: {}, value }];
}

export function labelled(label: string, counts: Readonly<Record<string, number>>): Sample[] {
  return Object.entries(counts).map(([kind, value]) => ({ labels: { [label]: kind }, value }));
}
