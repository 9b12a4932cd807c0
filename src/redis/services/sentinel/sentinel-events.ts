// Turns the difference between two views into the messages of Redis Sentinel:
//
//   +switch-master      name old-ip old-port new-ip new-port
//   +sdown, -sdown      master name ip port                            it is down, or up again
//   +sdown, -sdown      role instance ip port @ name master-ip master-port
//   +slave, +sentinel   role instance ip port @ name master-ip master-port     it is new

import { type Address, splitAddress } from '../../../base/ids.ts';
import type { Instance, SentinelView } from './sentinel-view.ts';

export const SWITCH_MASTER = '+switch-master';

export interface SentinelEvent {
  readonly channel: string;
  format(masterName: string): string;
}

export function describeMasterEvent(
  channel: '+sdown' | '-sdown',
  { master }: SentinelView,
): SentinelEvent {
  return { channel, format: (name) => `master ${name} ${formatAddress(master.masterAddress)}` };
}

export function listChanges(before: SentinelView, after: SentinelView): SentinelEvent[] {
  const from = formatAddress(before.master.masterAddress);
  const to = formatAddress(after.master.masterAddress);
  const events: SentinelEvent[] = [];
  if (from !== to) {
    // Some clients, such as node-redis, listen only to the first of these channels.
    events.push(describeMasterEvent('+sdown', before));
    events.push({ channel: SWITCH_MASTER, format: (name) => `${name} ${from} ${to}` });
  }
  const add = (channel: string, instance: Instance) => {
    const subject = `${instance.role} ${instance.name} ${formatAddress(instance.address)}`;
    events.push({ channel, format: (name) => `${subject} @ ${name} ${to}` });
  };
  const former = indexInstances(before);
  const current = indexInstances(after);
  for (const [key, instance] of current) {
    const known = former.get(key);
    if (known === undefined) add(`+${instance.role}`, instance);
    if (instance.isUp !== (known?.isUp ?? true)) add(instance.isUp ? '-sdown' : '+sdown', instance);
  }
  for (const [key, instance] of former) {
    const hasLeft = !current.has(key) && instance.id !== after.master.id;
    if (hasLeft && instance.isUp) add('+sdown', instance);
  }
  return events;
}

/** A Redis port may be listed both as a replica and as a sentinel. */
function indexInstances({ replicas, sentinels }: SentinelView): Map<string, Instance> {
  const instances = [...replicas, ...sentinels];
  return new Map(instances.map((each) => [`${each.role} ${each.address}`, each]));
}

function formatAddress(address: Address): string {
  const { host, port } = splitAddress(address);
  return `${host} ${port}`;
}
