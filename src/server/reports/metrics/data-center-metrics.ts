// The metrics of the data centers, and of this node's links to them. A cluster with one data center
// has none of them.

import type { NodeMetrics } from '../../../cluster/node/metrics.ts';
import type { DataCenterStatus } from '../../../cluster/node/status.ts';
import type { ProcessView } from '../process-view.ts';
import { defineMetrics, mapValues } from './metric-row.ts';

/** The data centers are described once for each scrape, which has its own NodeMetrics. */
const described = new WeakMap<NodeMetrics, ReadonlyMap<string, DataCenterStatus>>();

function findDataCenters(view: ProcessView, node: NodeMetrics | undefined) {
  const describe = () => indexByName(view.running()?.dataCenters() ?? []);
  return node && described.getOrInsertComputed(node, describe);
}

function indexByName<Item extends { readonly name: string }>(items: readonly Item[]) {
  return new Map(items.map((item) => [item.name, item]));
}

function listCopies({ keyspaces, name }: DataCenterStatus) {
  return keyspaces.map((each) => ({ data_center: name, keyspace: each.name, value: each.copies }));
}

function listServed({ keyspaces, name }: DataCenterStatus) {
  return keyspaces.flatMap(({ majority, mergeable, name: keyspace, strings }) => {
    return Object.entries({ strings, mergeable, majority }).flatMap(([commands, extents]) => {
      return Object.entries(extents ?? {}).map(([requests, keys]) => {
        return { data_center: name, keyspace, commands, requests, keys };
      });
    });
  });
}

function listStopped({ loss, name }: DataCenterStatus) {
  const stopped = {
    strings: loss.strings.length > 0,
    majority: loss.majority.length > 0,
    changes: loss.stopsChanges,
  };
  return Object.entries(stopped).map(([commands, isStopped]) => {
    return { data_center: name, commands, value: Number(isStopped) };
  });
}

const STATE_ROWS = defineMetrics(findDataCenters, {
  'kvorum_data_center_nodes{data_center}': [
    'Nodes of a data center, up or not.',
    (all) => mapValues(all, ({ nodes }) => nodes),
  ],
  'kvorum_data_center_nodes_up{data_center}': [
    'Nodes of a data center that this node reaches.',
    (all) => mapValues(all, ({ nodesUp }) => nodesUp),
  ],
  'kvorum_data_center_voters{data_center}': [
    'Voters in a data center.',
    (all) => mapValues(all, ({ voters }) => voters),
  ],
  'kvorum_data_center_copies{data_center,keyspace}': [
    'The fewest copies that any key of a keyspace has in a data center.',
    (all) => [...all.values()].flatMap(listCopies),
  ],
  'kvorum_data_center_lag_seconds{data_center}': [
    'Age of the oldest write of any node that has not reached a data center; absent if unknown.',
    (all) => mapValues(all, ({ lagSeconds }) => lagSeconds),
  ],
  'kvorum_data_center_served{data_center,keyspace,commands,requests,keys}': [
    'Extent of the keys that a data center serves; 1 for the current extent.',
    (all) => [...all.values()].flatMap(listServed),
  ],
  'kvorum_data_center_loss_stops{data_center,commands}': [
    '1 if the loss of a data center would stop these commands for any key.',
    (all) => [...all.values()].flatMap(listStopped),
  ],
});

const LINK_ROWS = defineMetrics((_, node) => node && indexByName(node.dataCenterLinks), {
  'kvorum_link_lag_seconds{data_center}': [
    'Age of the oldest write of this node that has not reached a data center.',
    (links) => mapValues(links, ({ lagMs }) => lagMs / 1_000),
  ],
  'kvorum_link_queued_bytes{data_center}': [
    'Bytes of this node that wait for the link to a data center, or are under way.',
    (links) => mapValues(links, ({ queuedBytes }) => queuedBytes),
  ],
  'kvorum_link_sent_bytes_total{data_center}': [
    'Bytes that this node has sent to a data center.',
    (links) => mapValues(links, ({ bytesSent }) => bytesSent),
  ],
});

export const DATA_CENTER_ROWS = [...STATE_ROWS, ...LINK_ROWS];
