// How a node appears on every page: its colour, its link and its state. The colours are blues and
// purples, because green, amber and red mean states.

import type { NodeReport } from '../../api/reports.ts';
import type { Member } from '../../api/status.ts';
import { nodeAddress } from '../shell/addresses.ts';
import type { Cluster } from '../shell/contexts.ts';
import { capitalize } from '../text/formatting.ts';
import { pill } from '../ui/components.ts';
import { a, type Child, span } from '../ui/tags.ts';
import { isDown } from './advice.ts';

const COLORS = 8;

export function colorOf({ status }: Cluster, name: string): string {
  // Former members keep their position in the list, so that no colour changes when one leaves.
  const index = status.members.findIndex((member) => member.name === name);
  return `var(--series-${Math.max(0, index) % COLORS})`;
}

export function nodeLink(cluster: Cluster, name: string): Child {
  const swatch = span({ class: 'swatch', style: { color: colorOf(cluster, name) } });
  return a({ class: 'node-link', href: nodeAddress(name) }, swatch, name);
}

export function statePill(member: Member): Child {
  const { state, health } = member;
  if (member.outage?.state === 'unreachable') return pill('Unreachable', 'bad');
  if (isDown(member)) return pill('Down', 'bad');
  if (health.fault !== undefined) return pill(capitalize(health.fault.replace('-', ' ')), 'bad');
  if (health.state === 'suspect') return pill('Suspect', 'warning');
  if (state === 'joining') return pill('Joining', 'info');
  if (state === 'standby') return pill('Standby', 'info');
  if (state === 'leaving') return pill('Leaving', 'info');
  if (health.load.isRebuilding) return pill('Rebuilding', 'info');
  return health.isSlow ? pill('Slow', 'warning') : pill('Up', 'ok');
}

export function reportOf({ nodes }: Cluster, name: string): NodeReport | undefined {
  return nodes.find((node) => node.name === name)?.report;
}
