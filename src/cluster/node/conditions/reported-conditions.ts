// The conditions that only the affected member can see. It reports them in its heartbeats as one
// bit each, so every node has the words for them here. The member itself may know more details.

import type { Load } from '../../../dynamo/membership/gossip-message.ts';
import {
  CONDITION_RULES,
  type ConditionKind,
  type ConditionRule,
  type ConditionText,
  type HealthCondition,
} from './condition.ts';

function referTo(name: string): string {
  return `run kvorum status on ${name} for the details`;
}

const INDEX_ADVICE = 'raise --memory, index fewer keys or fields, or drop an index';

/** The position of a kind is its bit in gossip, so new kinds go to the end. */
const TEXTS = {
  'disk-read-only': (name) => ({
    problem: `the disk of ${name} is read-only`,
    advice: 'keep the other nodes running, repair its file system, and restart it if this lasts',
  }),
  'disk-failing': (name) => ({
    problem: `the disk of ${name} fails`,
    advice: 'keep the other nodes running, repair the disk, and restart the node if this lasts',
  }),
  'disk-frozen': (name) => ({
    problem: `the disk of ${name} does not finish its writes`,
    advice: 'check for a frozen file system or a lost volume, and keep the other nodes running',
  }),
  'no-descriptors': (name) => ({
    problem: `${name} cannot open its files`,
    advice: 'raise its limit of open files, or the limit of its machine',
  }),
  'disk-full': (name) => ({
    problem: `the disk of ${name} is full, so it rejects all writes except deletes`,
    advice: 'delete keys or other files, enlarge the disk, or add a node',
  }),
  'disk-low': (name) => ({
    problem: `the disk of ${name} is nearly full`,
    advice: 'enlarge the disk, or add a node; if df -i shows few free inodes, delete other files',
  }),
  damage: (name) => ({
    problem: `${name} has damaged files`,
    advice: 'keep the other nodes running while it copies the data from them',
  }),
  'repaired-damage': (name) => ({
    problem: `${name} has found damaged data within the last day`,
    advice: 'replace its disk if that happens again',
  }),
  starting: (name) => ({
    problem: `${name} is starting, and serves no clients yet`,
    advice: 'wait, or read its log',
  }),
  'client-limit': (name) => ({
    problem: `${name} has refused clients within the last minute, because it had too many`,
    advice: 'close idle connections, add nodes, or raise its limit of open files',
  }),
  certificate: (name) => ({
    problem: `the certificate of ${name} has expired, or expires soon`,
    advice: 'renew it',
  }),
  security: (name) => ({
    problem: `${name} has a problem with its certificate, its secret or its password`,
    advice: referTo(name),
  }),
  'other-cluster': (name) => ({
    problem: `${name} is contacted by a node of another cluster with the same names`,
    advice: referTo(name),
  }),
  'set-aside': (name) => ({
    problem: `${name} has set writes aside that the cluster does not have`,
    advice: referTo(name),
  }),
  'copied-disk': (name) => ({
    problem: `${name} has met a copy of a member's disk, or may be one`,
    advice: referTo(name),
  }),
  'move-paused': (name) => ({
    problem: `${name} has paused copying slots, because its disk has no room for them`,
    advice: 'enlarge its disk, delete keys or other files, or cancel a move: kvorum plan --cancel',
  }),
  'index-full': (name) => ({
    problem: `a search index does not fit into ${name}, so its queries fail there`,
    advice: INDEX_ADVICE,
  }),
  'index-nearly-full': (name) => ({
    problem: `the search indexes of ${name} are nearly full`,
    advice: INDEX_ADVICE,
  }),
  'script-limit': (name) => ({
    problem: `the script cache of ${name} is nearly full, so SCRIPT LOAD fails or will fail`,
    advice: 'run SCRIPT FLUSH, and pass changing values to scripts as arguments',
  }),
  'subscription-limit': (name) => ({
    problem: `${name} is near a limit of its subscriptions, beyond which it refuses or ends some`,
    advice: 'spread the subscribers over more nodes, or use fewer channels and patterns',
  }),
  'transaction-limit': (name) => ({
    problem: `open transactions and watched keys nearly fill their memory on ${name}`,
    advice: 'find the clients that stay in MULTI or WATCH with CLIENT LIST, and close them',
  }),
  'result-limit': (name) => ({
    problem: `${name} is near a limit for the results of queries or for their cursors`,
    advice: 'delete unused cursors, close clients that do not read, or ask for smaller pages',
  }),
  'index-lag': (name) => ({
    problem: `${name} has refused queries within the last minute, because writes outran an index`,
    advice: 'write to the indexed keys more slowly, index fewer fields, or give the node more CPU',
  }),
  'command-limit': (name) => ({
    problem: `incoming commands nearly fill their memory on ${name}, so large commands may fail`,
    advice: 'send smaller commands or fewer at once, and close clients that send very slowly',
  }),
  'split-brain': (name) => ({
    problem: `the cluster has split into halves that accept different writes, as ${name} has found`,
    advice:
      'move all clients to one half, save the keys of the other half with kvorum export, and ' +
      'stop its nodes (docs/operating/data-centers.md#if-both-sides-have-continued)',
  }),
} as const satisfies Partial<Record<ConditionKind, (name: string) => ConditionText>>;

export type ReportedKind = keyof typeof TEXTS;

export interface OwnCondition extends HealthCondition {
  readonly kind: ReportedKind;
}

export const REPORTED_KINDS = Object.keys(TEXTS) as ReportedKind[];

/** Describes a condition of the member `name`, without details. */
export function describeReported(kind: ReportedKind, name: string): OwnCondition {
  return { kind, name, ...TEXTS[kind](name) };
}

export function encodeKinds(kinds: readonly ReportedKind[]): number {
  return kinds.reduce((bits, kind) => bits | (1 << REPORTED_KINDS.indexOf(kind)), 0);
}

/** Returns the kinds that a member reports. Kinds of later releases are left out. */
export function listReported(load: Load): ReportedKind[] {
  const bits = load.report?.conditions ?? 0;
  return bits === 0 ? [] : REPORTED_KINDS.filter((_, bit) => (bits & (1 << bit)) !== 0);
}

type Effect = Exclude<keyof ConditionRule, 'severity'>;

/** Returns the first kind with this effect that a member reports. */
export function findReported(load: Load, effect: Effect): ReportedKind | undefined {
  return listReported(load).find((kind) => CONDITION_RULES[kind][effect]);
}
