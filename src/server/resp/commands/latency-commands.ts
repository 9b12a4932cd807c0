// The subcommands of LATENCY. The replies have the same shape as in Redis, because exporters parse
// them.

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { errorWithBytes, map, type Reply } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import type { LatencyEvent, LatencySample } from '../../../redis/diagnostics/latency-monitor.ts';
import type { ClientCall, ServerRow } from '../../../redis/server-state/client-call.ts';
import { rowsWith } from '../../../redis/server-state/client-call.ts';
import { mergeLatencyEvents } from '../../../redis/services/machine/merged-logs.ts';
import type { Figures } from '../../../redis/services/machine/process-figures.ts';

const ALL_NODES = 'request_policy:all_nodes';
const BAR_WIDTH = 60;
const MORE_DETAIL =
  'LATENCY HISTOGRAM shows how long commands take, SLOWLOG GET lists the slow commands, and ' +
  '/metrics has more detail.';

const latency = rowsWith({
  flags: 'admin noscript loading stale',
  tips: `nondeterministic_output ${ALL_NODES} response_policy:special`,
  since: '2.8.13',
  traits: KEYLESS_NO_SCRIPT,
});

export const LATENCY_SUBCOMMANDS: readonly ServerRow[] = [
  latency({
    name: 'latest',
    arity: 2,
    summary: 'Returns the latest and the highest latency of each event.',
    run: withEvents((events) =>
      Array.from(events, ([name, { samples, maximumMs }]) => {
        const { atSeconds, tookMs } = samples.at(-1) as LatencySample;
        return [name, atSeconds, tookMs, maximumMs];
      }),
    ),
  }),
  latency({
    name: 'history',
    arity: 3,
    syntax: 'event',
    summary: 'Returns the recent samples of an event.',
    run: withEvents((events, call) => {
      const samples = events.get(String(call.args[2]))?.samples ?? [];
      return samples.map(({ atSeconds, tookMs }) => [atSeconds, tookMs]);
    }),
  }),
  latency({
    name: 'reset',
    arity: -2,
    tips: `${ALL_NODES} response_policy:all_succeeded`,
    syntax: '[event [event ...]]',
    summary: 'Deletes the samples of some or all events, and returns the number of these events.',
    run: withEvents((events, call) => {
      const requested = call.args.slice(2).map(String);
      const names = [...events.keys()].filter((name) => {
        return requested.length === 0 || requested.includes(name);
      });
      const reset = call.server.machine.change(call, { topic: 'resetLatency', argument: names });
      return thenOrNow(reset, () => names.length);
    }),
  }),
  latency({
    name: 'graph',
    arity: 3,
    syntax: 'event',
    summary: 'Draws the recent samples of an event as text.',
    run: withEvents(graph),
  }),
  latency({
    name: 'doctor',
    arity: 2,
    summary: 'Summarizes the events, and points to further sources of latency data.',
    run: withEvents(report),
  }),
  latency({
    name: 'histogram',
    arity: -2,
    syntax: '[command [command ...]]',
    summary: 'Returns command latency histograms; plain GET and SET are sampled one in sixteen.',
    complexity: 'O(N) for N commands',
    run: (call) =>
      thenOrNow(call.server.machine.measure(call), (figures) => histograms(figures, call)),
  }),
];

type Events = ReadonlyMap<string, LatencyEvent>;

/** Returns a handler that first collects the events of the processes that the command covers. */
function withEvents(reply: (events: Events, call: ClientCall) => MaybePromise<Reply>) {
  return (call: ClientCall): MaybePromise<Reply> => {
    const reading = call.server.machine.read(call, { topic: 'latency' });
    return thenOrNow(reading, (lists) => reply(mergeLatencyEvents(lists), call));
  };
}

function graph(events: Events, call: ClientCall): Reply {
  const name = (call.args[2] as Buffer).toString('latin1');
  const event = events.get(name);
  if (event === undefined) return errorWithBytes(`ERR No samples available for event '${name}'`);
  const latencies = event.samples.map(({ tookMs }) => tookMs);
  const highMs = Math.max(...latencies);
  const lowMs = Math.min(...latencies);
  const range = `high ${highMs} ms, low ${lowMs} ms`;
  const title = `${name} - ${range} (all time high ${event.maximumMs} ms)`;
  const bars = event.samples.map(({ atSeconds, tookMs }) => {
    const time = new Date(atSeconds * 1_000).toISOString().replace('.000', '');
    return `${time} ${'#'.repeat(Math.ceil((BAR_WIDTH * tookMs) / highMs))} ${tookMs} ms`;
  });
  return { kind: 'verbatim', text: `${[title, ...bars].join('\n')}\n` };
}

function report(events: Events, call: ClientCall): Reply {
  const { thresholdMs } = call.server.diagnostics.latency;
  const state =
    thresholdMs === 0
      ? 'The latency monitor is off. CONFIG SET latency-monitor-threshold enables it.'
      : `The latency monitor records commands that take at least ${thresholdMs} ms.`;
  const lines = Array.from(events, ([name, { samples, maximumMs }]) => {
    return `${name}: ${samples.length} samples, all time high ${maximumMs} ms.`;
  });
  return { kind: 'verbatim', text: `${[state, ...lines, MORE_DETAIL].join('\n')}\n` };
}

/** The name of a command such as CLIENT stands for all its subcommands. */
function histograms({ commands }: Figures, { args }: ClientCall): Reply {
  const requested = new Set(args.slice(2).map((word) => word.toString('latin1').toLowerCase()));
  const isRequested = (name: string) => {
    return requested.size === 0 || requested.has(name) || requested.has(name.split('|')[0] ?? '');
  };
  return map(
    commands.flatMap(([name, counts]) => {
      if (!isRequested(name) || counts.timed === 0) return [];
      let sum = 0;
      const steps = counts.histogram.flatMap((count, power): [Reply, Reply][] => {
        sum += count;
        return [[2 ** power, sum]];
      });
      const figures: [Reply, Reply][] = [
        ['calls', counts.timed],
        ['histogram_usec', map(steps)],
      ];
      return [[name, map(figures)] as const];
    }),
  );
}
