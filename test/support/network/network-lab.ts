// A network for real node processes that tests can cut, in one direction or both, and make slow and
// lossy. Each node runs in its own network namespace (ip-netns(8)). A virtual cable connects it
// with the test, which therefore always reaches its client ports. The peer port is on a tunnel
// through that cable to a software switch in the test process (frame-relay.ts).
//
//   n1 ══ cable ══ test ══ cable ══ n2        ══  clients, over Redis protocol and HTTP
//    └─ tunnel ── relay ── tunnel ──┘         ──  frames between nodes
//
// TCP connections stay open after a cut, as when a cable between two switches breaks. The lab needs
// ip(8), VXLAN and root, to create namespaces (test/support/tools.ts).

import { execFile } from 'node:child_process';
import { randomInt } from 'node:crypto';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import type { NodeSite } from '../cluster-fixture.ts';
import { FrameRelay, hardwareAddress, type LinkQuality } from './frame-relay.ts';

const run = promisify(execFile);

export interface NetworkLab {
  /** The node locations to pass to startCluster(). */
  readonly sites: readonly NodeSite[];
  /**
   * Partitions the network so that only nodes in the same group reach each other. `[[0, 1, 2]]`
   * removes the partition.
   */
  cut(groups: readonly (readonly number[])[]): void;
  /** Drops all frames that `from` sends to `to`. The other direction stays open. */
  blockLink(from: number, to: number): void;
  /** Undoes blockLink(). */
  unblockLink(from: number, to: number): void;
  /** Sets loss and delay of all frames between nodes. */
  setLinks(quality: LinkQuality): void;
  readonly framesLost: number;
}

/** A tunnel frame with its headers fits into one packet of the cable. */
const CABLE_MTU = 9_000;
const TUNNEL_MTU = 8_900;

/** Creates a lab that is removed when the test finishes. */
export async function networkLab(owner: TestContext, nodes: number): Promise<NetworkLab> {
  const lab = new Lab(nodes);
  owner.after(() => lab.remove());
  await lab.make();
  return lab;
}

class Lab implements NetworkLab {
  readonly sites: readonly NodeSite[];
  readonly #name = `kv${randomInt(2 ** 24).toString(16)}`;
  /** 198.18.0.0/15 is reserved for network tests: RFC 2544, appendix C.2.2. */
  readonly #subnet = `198.18.${randomInt(256)}`;
  #relay: FrameRelay | undefined;

  constructor(nodes: number) {
    this.sites = Array.from({ length: nodes }, (_, node) => ({
      host: `${this.#subnet}.${4 * node + 2}`,
      peerHost: peerHost(node),
      launcher: ['ip', 'netns', 'exec', this.#namespace(node)],
    }));
  }

  async make(): Promise<void> {
    this.#relay = await FrameRelay.open(this.sites.map(({ host }) => host));
    for (const node of this.sites.keys()) await this.#makeSite(node, this.#relay.port);
  }

  async #makeSite(node: number, relayPort: number): Promise<void> {
    const site = this.sites[node] as NodeSite;
    const own = this.#namespace(node);
    const cable = this.#cable(node);
    const ourEnd = `${this.#subnet}.${4 * node + 1}`;
    const mtu = ['mtu', String(CABLE_MTU)];
    await ip('netns', 'add', own);
    await ip('-n', own, 'link', 'set', 'lo', 'up');
    const farEnd = ['peer', 'name', 'client', ...mtu, 'netns', own];
    await ip('link', 'add', cable, ...mtu, 'type', 'veth', ...farEnd);
    await ip('address', 'add', `${ourEnd}/30`, 'dev', cable);
    await ip('link', 'set', cable, 'up');
    await ip('-n', own, 'address', 'add', `${site.host}/30`, 'dev', 'client');
    await ip('-n', own, 'link', 'set', 'client', 'up');
    const ends = ['local', site.host, 'remote', ourEnd, 'dstport', String(relayPort)];
    const frames = ['address', hardwareAddress(node), 'mtu', String(TUNNEL_MTU)];
    await ip('-n', own, 'link', 'add', 'peer', ...frames, 'type', 'vxlan', 'id', '1', ...ends);
    await ip('-n', own, 'address', 'add', `${site.peerHost}/24`, 'dev', 'peer');
    // Limit packets to one segment, because no lower device would split larger packets.
    await ip('-n', own, 'link', 'set', 'peer', 'up', 'gso_max_segs', '1');
  }

  cut(groups: readonly (readonly number[])[]): void {
    for (const from of this.sites.keys()) {
      const side = groups.find((group) => group.includes(from)) ?? [];
      for (const to of this.sites.keys()) this.#relay?.setLinkOpen(from, to, side.includes(to));
    }
  }

  blockLink(from: number, to: number): void {
    this.#relay?.setLinkOpen(from, to, false);
  }

  unblockLink(from: number, to: number): void {
    this.#relay?.setLinkOpen(from, to, true);
  }

  setLinks(quality: LinkQuality): void {
    if (this.#relay !== undefined) this.#relay.quality = quality;
  }

  get framesLost(): number {
    return this.#relay?.lost ?? 0;
  }

  /** Removes all parts of the network lab that exist, even after make() has failed. */
  async remove(): Promise<void> {
    this.#relay?.close();
    const nodes = [...this.sites.keys()];
    // Delete the cables explicitly, because a namespace and its cable persist while a socket in it
    // is still closing.
    const cables = nodes.map((node) => ip('link', 'delete', this.#cable(node)));
    const namespaces = nodes.map((node) => ip('netns', 'delete', this.#namespace(node)));
    await Promise.allSettled([...cables, ...namespaces]);
  }

  /** Returns the interface name of the test's end of a node's cable. */
  #cable(node: number): string {
    return `${this.#name}${node}`;
  }

  #namespace(node: number): string {
    return `${this.#name}-n${node + 1}`;
  }
}

function peerHost(node: number): string {
  return `198.19.0.${node + 1}`;
}

async function ip(...words: readonly string[]): Promise<void> {
  await run('ip', words);
}
