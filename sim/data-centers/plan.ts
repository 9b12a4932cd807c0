// What a seed of the run with data centers chooses: the layout, the links and the events.

import type { GossipPresetName } from '../../src/dynamo/membership/gossip-preset.ts';
import type { SimRandom } from '../world/sim-random.ts';

const TEMPORARY_EVENTS = ['flap', 'node-crash', 'cut', 'outage'] as const;
export const EVENT_NAMES = [...TEMPORARY_EVENTS, 'loss', 'addition'] as const;

export type EventName = (typeof EVENT_NAMES)[number];

/** What the seed chooses unless it is given. */
export interface DataCenterChoices {
  /** The copies in each data center, such as `2+2+1`. `2/3` means two copies on three nodes. */
  readonly layout?: string | undefined;
  readonly events?: readonly EventName[] | undefined;
  readonly printsLog?: boolean | undefined;
}

export interface Plan {
  readonly layout: string;
  readonly events: readonly EventName[];
  readonly level: 'local-quorum' | 'quorum';
  readonly gossip: GossipPresetName;
  /** The delay in one direction. */
  readonly delayMs: number;
}

export interface Layout {
  readonly copies: Readonly<Record<string, number>>;
  readonly nodes: Readonly<Record<string, number>>;
}

/** The bandwidth of each link. Idle traffic and the usual clients take a small part of it. */
export const BYTES_PER_SECOND = 200_000;
export const LAYOUT_PATTERN = /^[1-5](\/[1-9])?(\+[1-5](\/[1-9])?){1,2}$/;

const DATA_CENTERS = ['east', 'west', 'north'];
const LAYOUTS = ['3+3', '3+2', '2+2+1', '2+1', '2+2', '1+3', '1+1', '1+1+1', '3/4+2/3', '2/3+1/2'];

export function makePlan(random: SimRandom, choices: DataCenterChoices): Plan {
  const layout = random.pick(LAYOUTS);
  const level = random.chance(0.8) ? 'local-quorum' : 'quorum';
  const gossip = random.chance(0.75) ? 'wan' : 'lan';
  const delayMs = random.pick(gossip === 'wan' ? [10, 40, 75, 100] : [2, 10]);
  const temporary = random.shuffle(TEMPORARY_EVENTS);
  const events: EventName[] = [...temporary.slice(0, 2), 'loss'];
  if (random.chance(0.5)) events.push('addition', random.pick([temporary[2] as EventName, 'loss']));
  return {
    layout: choices.layout ?? layout,
    events: choices.events ?? events,
    level,
    gossip,
    delayMs,
  };
}

export function parseLayout(text: string): Layout {
  const copies: Record<string, number> = {};
  const nodes: Record<string, number> = {};
  for (const [index, part] of text.split('+').entries()) {
    const counts = part.split('/').map(Number);
    const name = DATA_CENTERS[index] as string;
    copies[name] = counts[0] as number;
    nodes[name] = Math.max(...counts);
  }
  return { copies, nodes };
}
