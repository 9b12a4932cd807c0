// A node in the role of a Redis Sentinel. Every node serves every key, so any node would do as the
// master. But clients close their connections whenever a sentinel names another address, so all
// nodes of a data center name the same node: its live member with the first name.
//
// A change is announced to the subscribers of this node, on the channels of Redis Sentinel:
//
//   +switch-master   name old-ip old-port new-ip new-port
//   +sdown           master name ip port                             the master is unusable
//   +slave           slave ip:port ip port @ name new-ip new-port    the former master is alive

import { splitAddress } from '../../../base/ids.ts';
import type { ClusterInfo, ClusterStatus, MemberStatus } from '../../../node/store.ts';
import type { Channels } from './channels.ts';

/** The name in the sample configuration of Redis Sentinel, which most installations keep. */
const DEFAULT_NAMES = ['mymaster'];
const SWITCH_MASTER = '+switch-master';

/** Returns the member that clients should use; undefined if this node cannot serve requests. */
export function findMaster({ isServing, members, self }: ClusterStatus): MemberStatus | undefined {
  // This node may be cut off from the others, so its client should ask the next sentinel.
  if (!isServing) return undefined;
  const home = members.find(({ id }) => id === self)?.dataCenter;
  const alive = members.filter(({ isAlive }) => isAlive).sort((a, b) => (a.name < b.name ? -1 : 1));
  return alive.find(({ dataCenter }) => dataCenter === home) ?? alive[0];
}

export class Sentinel {
  /** The names under which the cluster is listed and announced. */
  readonly names: readonly string[];
  /** Whether a client has sent SENTINEL to this node. */
  isUsed = false;
  readonly #cluster: ClusterInfo;
  readonly #channels: Channels;
  /** The latest master, which is kept while there is none. */
  #master: MemberStatus | undefined;
  /** The owners tag of the latest check; undefined if that check has found no master. */
  #tag: string | undefined;

  constructor(cluster: ClusterInfo, channels: Channels, names: readonly string[] = DEFAULT_NAMES) {
    this.#cluster = cluster;
    this.#channels = channels;
    this.names = names;
  }

  /** Announces a change of the master since the previous call. */
  announceChange(): void {
    // An application that subscribes to `*` must get no such messages unless Sentinel is in use.
    this.isUsed ||= this.#channels.count('channels', Buffer.from(SWITCH_MASTER)) > 0;
    if (!this.isUsed) return;
    const tag = this.#cluster.ownersTag();
    if (tag === this.#tag) return;
    const status = this.#cluster.status();
    const [former, master] = [this.#master, findMaster(status)];
    const hadMaster = this.#tag !== undefined;
    this.#master = master ?? former;
    this.#tag = master && tag;
    if (former === undefined || master?.id === former.id) return;
    const from = splitAddress(former.clientAddress);
    const old = `${from.host} ${from.port}`;
    const isAlive = status.members.some(({ id, isAlive }) => id === former.id && isAlive);
    if (hadMaster && (master === undefined || !isAlive)) {
      this.#publish('+sdown', (name) => `master ${name} ${old}`);
    }
    if (master === undefined) return;
    const to = splitAddress(master.clientAddress);
    const next = `${to.host} ${to.port}`;
    this.#publish(SWITCH_MASTER, (name) => `${name} ${old} ${next}`);
    if (!isAlive) return;
    this.#publish('+slave', (name) => `slave ${former.clientAddress} ${old} @ ${name} ${next}`);
  }

  #publish(channel: string, messageOf: (name: string) => string): void {
    for (const name of this.names) {
      this.#channels.publish('channels', Buffer.from(channel), Buffer.from(messageOf(name)));
    }
  }
}
