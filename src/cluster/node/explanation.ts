// Shows for one key what each replica stores and what a read returns, with node names instead of
// numbers. A dot is written as node/incarnation:counter, or as #log:position.

import { printable } from '../../base/byte-text.ts';
import type { CollectionType } from '../../base/data-types.ts';
import type { Slot } from '../../base/ids.ts';
import { type Dot, incarnationOf, nodeNumberOf } from '../../dynamo/causality/dot.ts';
import type { EntryType } from '../../dynamo/causality/entry-table.ts';
import { millisOf } from '../../dynamo/causality/hybrid-clock.ts';
import { LOG } from '../../dynamo/causality/position.ts';
import type { SiblingFacts } from '../../dynamo/causality/stored-object.ts';
import { CUT_ACTOR, type VectorEntry } from '../../dynamo/causality/version-vector.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { IntentSummary } from '../../dynamo/protocol/messages/log-messages.ts';
import { decodeEnvelope, sizeOfValue } from '../../parts/datatypes/envelope.ts';
import { countOfHead, decodeHead } from '../../parts/datatypes/head.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { Fate, KeyExplanation, ReplicaReport } from './explain.ts';
import type { EntryFate, EntryVerdict } from './explain-entries.ts';

export interface Explanation {
  readonly keyspace: string;
  readonly conflictRule: Keyspace['conflictRule'];
  readonly slot: Slot;
  /** The replicas, in the order of the preference list. */
  readonly replicas: readonly ExplainedReplica[];
  /** Fallbacks that keep the key for primaries that were down when it was written. */
  readonly standIns: readonly ExplainedReplica[];
  /**
   * Nodes that are missing this key and will receive it from the queried node by hinted handoff.
   */
  readonly hintsFor: readonly string[];
  readonly writes: readonly ExplainedWrite[];
  /** Whether all replicas responded with the same version. */
  readonly isAgreed: boolean;
  /** Set if the queried node holds or has granted the read lease of the key's replica group. */
  readonly lease?: ExplainedLease;
  /** Set if reads return a collection. */
  readonly collection?: ExplainedCollection;
  /** Set if the value of an active-active key is derived from entries. */
  readonly merge?: ExplainedMerge;
  /** Set if an open transaction across replica groups has locked the key. */
  readonly transaction?: ExplainedTransaction;
}

export interface ExplainedMerge {
  /** The first entries. Those that are concurrent with other entries come first. */
  readonly entries: readonly ExplainedEntry[];
  readonly entryCount: number;
}

export interface ExplainedEntry {
  readonly type: EntryType;
  /** The beginning of the element's name in printable form; empty for a string. */
  readonly element: string;
  readonly dot: string;
  readonly writtenMs: number;
  readonly fate: EntryFate;
  /** The sum of a node's increments, as decimal text. */
  readonly amount?: string;
}

export interface ExplainedLease {
  readonly holder: string;
  /** Whether the queried node has just answered a read of the key alone. */
  readonly isReadLocal: boolean;
}

export interface ExplainedTransaction {
  readonly id: string;
  readonly openMs: number;
  /** The nodes of the other replica groups that decide the transaction. */
  readonly decidedBy: readonly string[];
}

export interface ExplainedCollection {
  readonly type: CollectionType;
  readonly elements: number;
  /** The estimated size of its head and pages. */
  readonly bytes: number;
}

export interface ExplainedReplica {
  readonly node: string;
  readonly dataCenter: string;
  readonly isAlive: boolean;
  readonly state: 'has' | 'has-nothing' | 'silent' | 'refuses';
  /** The reason for the replica's rejection, if its state is `refuses`. */
  readonly why: string | undefined;
  /** The version vector of the replica; see nameOfEntry for entries with `…`. */
  readonly context: readonly string[];
  /** The dots of the values that the replica stores. */
  readonly dots: readonly string[];
}

export interface ExplainedWrite {
  readonly dot: string;
  readonly fate: Fate;
  /** Hybrid time of the write, in milliseconds since 1970. */
  readonly writtenMs: number;
  /** Expiry time in Unix milliseconds; 0 if the write never expires. */
  readonly expiresAt: number;
  readonly nodes: readonly string[];
}

const SHOWN_ENTRIES_MAX = 50;
const SHOWN_NAME_BYTES_MAX = 80;

export function explanationOf(
  map: ClusterMap,
  keyspace: Keyspace,
  slot: Slot,
  explanation: KeyExplanation,
): Explanation {
  const [replicas, standIns] = [explanation.reports, explanation.fallbacks].map((reports) => {
    return reports.map((report) => explainReplica(map, report));
  }) as [ExplainedReplica[], ExplainedReplica[]];
  const allReplicas = [...replicas, ...standIns];
  const writes = explanation.verdicts.map(({ sibling, fate }) => {
    const dot = nameOfDot(map, sibling.dot);
    const nodes = allReplicas.filter(({ dots }) => dots.includes(dot)).map(({ node }) => node);
    return { dot, fate, ...timesOf(sibling), nodes };
  });
  const { name, conflictRule } = keyspace;
  const hintsFor = explanation.hinted.map((member) => map.nameOf(member));
  const { entries, envelope, intent, lease } = explanation;
  const about = { keyspace: name, conflictRule, slot };
  return {
    ...about,
    replicas,
    standIns,
    hintsFor,
    writes,
    isAgreed: isAgreed(replicas),
    ...(lease && {
      lease: { holder: map.nameOf(lease.leaseholder), isReadLocal: lease.isReadLocal },
    }),
    ...(envelope && { collection: explainCollection(envelope) }),
    ...(entries && { merge: explainMerge(map, entries) }),
    ...(intent && { transaction: explainTransaction(map, intent) }),
  };
}

function explainMerge(map: ClusterMap, verdicts: readonly EntryVerdict[]): ExplainedMerge {
  const entries = verdicts.slice(0, SHOWN_ENTRIES_MAX).map(({ amount, entry, fate }) => ({
    type: entry.type,
    element: printable(Buffer.from(entry.name.slice(0, SHOWN_NAME_BYTES_MAX), 'latin1')),
    dot: nameOfDot(map, entry),
    writtenMs: millisOf(entry.time),
    fate,
    ...(amount !== undefined && { amount }),
  }));
  return { entries, entryCount: verdicts.length };
}

function explainTransaction(
  map: ClusterMap,
  { home, id, loggedMs }: IntentSummary,
): ExplainedTransaction {
  const known = home.members.filter((member) => member < map.memberCount);
  const openMs = Math.max(0, Math.round(map.wallMs() - loggedMs));
  return { id, openMs, decidedBy: known.map((member) => map.nameOf(member)) };
}

function explainCollection(value: Buffer): ExplainedCollection {
  const head = decodeHead(decodeEnvelope(value).head);
  return {
    type: head.type,
    elements: countOfHead(head),
    bytes: sizeOfValue({ value, isCollection: true }),
  };
}

function explainReplica(map: ClusterMap, report: ReplicaReport): ExplainedReplica {
  const { member, state, version, why } = report;
  return {
    node: map.nameOf(member),
    dataCenter: map.dataCenterOf(member),
    isAlive: map.isAlive(member),
    state,
    why,
    context: version?.context.map((entry) => nameOfEntry(map, entry)) ?? [],
    dots: version?.siblings.map(({ dot }) => nameOfDot(map, dot)) ?? [],
  };
}

function timesOf({ time, expiresAt }: SiblingFacts) {
  return { writtenMs: millisOf(time), expiresAt };
}

function isAgreed(replicas: readonly ExplainedReplica[]): boolean {
  const isKnown = replicas.every(({ state }) => state === 'has' || state === 'has-nothing');
  return isKnown && new Set(replicas.map(({ context, dots }) => `${context} ${dots}`)).size === 1;
}

/**
 * Formats a context entry. `n1/…7:4` covers all writes of n1 up to that dot, including its earlier
 * incarnations. `…5` stands for earlier incarnations that were pruned from the context.
 */
function nameOfEntry(map: ClusterMap, entry: VectorEntry): string {
  if (entry.actor === CUT_ACTOR) return `…${entry.counter}`;
  const name = nameOfDot(map, entry);
  return entry.isClosed ? name.replace('/', '/…') : name;
}

function nameOfDot(map: ClusterMap, { actor, counter }: Dot): string {
  if (actor === LOG) return `#log:${counter}`;
  const number = nodeNumberOf(actor);
  const member = map.memberNumbered(number);
  const node = member === undefined ? `#${number}` : map.nameOf(member);
  return `${node}/${incarnationOf(actor)}:${counter}`;
}
