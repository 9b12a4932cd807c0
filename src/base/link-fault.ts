// The reasons why one node cannot talk to another node, and what an operator does about each.

/** Maps each cause to its remedy, in which "it" is the node that cannot be reached. */
export const LINK_FIXES = {
  'closed-port': 'start it, or if it is running, check the address in its --listen and --peer',
  network: 'check its machine, its address, and the network and firewalls in between',
  address: 'check that it is running, and the address in its --listen, --peer and --advertise',
  mtu: 'check the MTU of their network, and the firewalls in between',
  handshake: 'check that it is running, and read its status or log',
  secret: 'give all nodes the same --cluster-secret-file',
  certificate: 'check --tls-cert and --tls-ca of both nodes',
  clock: 'correct the clocks of both machines, or renew the certificate',
  'cluster-name': 'start both nodes with the same settings, and each with its own --data',
  release: 'upgrade the older node as in docs/operating/upgrade.md',
} as const;

export type LinkCause = keyof typeof LINK_FIXES;

export const LINK_CAUSES = Object.keys(LINK_FIXES) as LinkCause[];

export interface LinkFault {
  readonly cause: LinkCause;
  /** A clause that can follow "because", such as "it has a different cluster secret". */
  readonly why: string;
}

export const NO_RESPONSE: LinkFault = { cause: 'network', why: 'it does not respond' };

/** Whether the cause proves that the other node is running, but does not fit this node. */
export function isMismatch(cause: LinkCause): boolean {
  return !['closed-port', 'network', 'address', 'handshake'].includes(cause);
}

/** The text that precedes advice to give up nodes, because the advising node may be cut off. */
export const ASK_OTHER_NODES =
  'This node may be cut off, so first run kvorum status on the other nodes.';

/** The fix for a request that needs nodes which do not respond. */
export const OUTAGE_FIX = `${ASK_OTHER_NODES} Start the nodes that are down, or declare them lost.`;
