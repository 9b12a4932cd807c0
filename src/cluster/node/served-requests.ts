// Which client requests the cluster can serve, as this node sees it. Reads of plain strings need
// enough live primaries of a key; writes need enough live nodes whose disks accept writes. The
// mergeable commands of an active-active keyspace need the same, and a primary in the client's data
// center. All other commands need a majority of the primaries. Readiness, `kvorum status`, the
// metrics and the Redis server all use these functions, so they always agree. The health of the
// cluster and `safe-to-stop` judge the quorums alone, without the restrictions of one node.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { majority } from '../../dynamo/protocol/consistency-level.ts';
import { isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import {
  type Clause,
  countInClause,
  defaultRequirement,
  isMet,
  isMetBy,
  mayCountRebuilding,
  type QuorumRequirement,
} from '../../dynamo/protocol/quorum-requirement.ts';
import type { PreferenceList } from '../../dynamo/ring/preference-list.ts';
import type { Layout } from '../topology/layout.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';

/** Whether requests with the default R and W succeed for all, some or no keys. */
export const EXTENTS = ['all', 'some', 'none'] as const;

export type Extent = (typeof EXTENTS)[number];

export interface Extents {
  readonly reads: Extent;
  readonly writes: Extent;
}

export interface ServedCommands {
  /** The commands on plain strings that need only R or W replicas, such as GET and SET. */
  readonly strings: Extents;
  /** Collections, JSON, scripts, transactions and queries; also SET NX if R is a majority. */
  readonly majority: Extents;
  /**
   * The commands that an active-active keyspace serves without a majority, such as INCR and HSET.
   * Absent if no keyspace is active-active.
   */
  readonly mergeable?: Extents;
}

/** Covers all keyspaces. Its own `reads` and `writes` are those of plain strings. */
export interface ServedRequests extends Extents, Omit<ServedCommands, 'strings'> {
  /** Whether every slot has enough live primaries for its read and write quorums. */
  readonly hasQuorum: boolean;
}

const REFUSED: Extents = { reads: 'none', writes: 'none' };

export const NO_COMMANDS: ServedCommands = { strings: REFUSED, majority: REFUSED };

export const NOTHING_SERVED: ServedRequests = { ...REFUSED, majority: REFUSED, hasQuorum: false };

/** The state of the members, as seen by this node. */
export interface MemberView {
  /** The data center in which requests arrive; `local-quorum` refers to it. */
  readonly home: string;
  dataCenterOf(member: MemberIndex): string;
  isAlive(member: MemberIndex): boolean;
  /** Whether the disk of a live member accepts writes. */
  acceptsWrites(member: MemberIndex): boolean;
  /**
   * If present, the view is that of a client, for which a keyspace also counts as refused if its
   * levels are impossible in `home`. Otherwise such a keyspace is left out.
   */
  readonly restrictions?: Restrictions;
}

/** What keeps requests from succeeding although enough replicas are up. */
export interface Restrictions {
  /** See ClusterView.isOverruled(). */
  isOverruled(keyspace: Keyspace): boolean;
  /** Whether writes get OOM. */
  isFull(keyspace: Keyspace): boolean;
  isRebuilding(member: MemberIndex): boolean;
}

/** What the clients of a node get. `hasQuorum` still refers to the replicas alone. */
export interface ServedToClients extends ServedRequests {
  /** Why keyspaces are refused regardless of their quorums; absent if none is. */
  readonly refusals?: readonly string[];
}

export function servedRequests(topology: PlacedTopology, view: MemberView): ServedRequests {
  const outcomes = new Outcomes();
  for (const layout of topology.layouts) {
    for (const keyspace of listDistinctKeyspaces(layout)) outcomes.add(layout, keyspace, view);
  }
  const { strings, ...others } = outcomes.summarize();
  return { ...strings, ...others, hasQuorum: outcomes.hasWriteQuorum && strings.reads === 'all' };
}

/**
 * Returns what a keyspace serves. Undefined if its default levels are impossible in `view.home`.
 */
export function servedInKeyspace(
  layouts: readonly Layout[],
  number: KeyspaceNumber,
  view: MemberView,
): ServedCommands | undefined {
  const outcomes = new Outcomes();
  for (const layout of layouts) outcomes.add(layout, layout.keyspace(number), view);
  return outcomes.isEmpty ? undefined : outcomes.summarize();
}

/** Unconfigured databases all have the same settings, so the first of each home stands for all. */
export function listDistinctKeyspaces({ homes, keyspaces }: Layout): Keyspace[] {
  const seen = new Set<number | undefined>();
  return keyspaces.filter((keyspace) => {
    if (!isPlainDatabase(keyspace)) return true;
    const isNew = !seen.has(homes[keyspace.number]);
    seen.add(homes[keyspace.number]);
    return isNew;
  });
}

/** The extents over keys of all types, with their parts if these differ. */
export type ReportedExtents = Extents & Partial<ServedCommands>;

export function reportExtents(served: ServedRequests): ReportedExtents {
  const { majority, mergeable, reads, writes } = served;
  if (majority.reads === reads && majority.writes === writes) return { reads, writes };
  return {
    reads: mergeExtents([reads, majority.reads]),
    writes: mergeExtents([writes, majority.writes]),
    strings: { reads, writes },
    majority,
    ...(mergeable && { mergeable }),
  };
}

export function areAllServed({ reads, writes }: Extents): boolean {
  return reads === 'all' && writes === 'all';
}

/** Returns the extent over the keys of all parts. */
function mergeExtents(parts: readonly Extent[]): Extent {
  if (parts.every((part) => part === 'all')) return 'all';
  return parts.every((part) => part === 'none') ? 'none' : 'some';
}

interface Replicas {
  readonly keyspace: Keyspace;
  readonly list: PreferenceList;
  /** The primaries whose responses count. */
  readonly counted: readonly MemberIndex[];
}

/** Collects, for each preference list, whether each kind of request succeeds. */
class Outcomes {
  hasWriteQuorum = true;
  readonly #strings = { reads: [] as boolean[], writes: [] as boolean[] };
  readonly #majority = { reads: [] as boolean[], writes: [] as boolean[] };
  readonly #mergeable = { reads: [] as boolean[], writes: [] as boolean[] };

  get isEmpty(): boolean {
    return this.#strings.reads.length === 0 && this.#strings.writes.length === 0;
  }

  add(layout: Layout, keyspace: Keyspace, view: MemberView): void {
    if (view.restrictions !== undefined && keyspace.isDropped) return;
    for (const list of layout.listsOf(keyspace)) {
      for (const counted of listCountedPrimaries(keyspace, list, view)) {
        const replicas = { keyspace, list, counted };
        this.#addReads(replicas, view);
        this.#addWrites(replicas, view);
      }
    }
  }

  /**
   * Only primaries count for reads: a fallback has only what was written since it took over, and
   * cannot tell whether older data exists.
   */
  #addReads({ keyspace, counted }: Replicas, view: MemberView): void {
    const need = defaultRequirement(keyspace, 'R', view.home);
    if (need === undefined && view.restrictions === undefined) return;
    const isAllowed = !view.restrictions?.isOverruled(keyspace);
    const isServed = isAllowed && need !== undefined && isMetBy(need, counted, view);
    this.#strings.reads.push(isServed);
    if (keyspace.isActiveActive) this.#mergeable.reads.push(isServed);
    const needed = majority(keyspace.n);
    const isConfirmed =
      isServed &&
      need.every((clause) => {
        // A quorum within one data center may lack a majority (log/leader/replica-reads/).
        if (clause.dataCenter === undefined) return true;
        return clause.needed >= needed && countInClause(view, counted, clause) >= clause.needed;
      });
    // A read that the replicas cannot confirm runs on the leader, which waits as for a write.
    const isLed = isMetBy(defaultRequirement(keyspace, 'W', view.home) ?? [], counted, view);
    this.#majority.reads.push(isAllowed && counted.length >= needed && (isConfirmed || isLed));
  }

  #addWrites({ keyspace, list, counted }: Replicas, view: MemberView): void {
    const { restrictions } = view;
    const need = defaultRequirement(keyspace, 'W', view.home);
    if (need === undefined && restrictions === undefined) return;
    const isAllowed = !restrictions?.isOverruled(keyspace) && !restrictions?.isFull(keyspace);
    // A leader needs only its majority for a client whose data center has no copies.
    const hasCopies = isAllowed && (need === undefined || isWritable(keyspace, list, need, view));
    const isServed = hasCopies && need !== undefined;
    const writable = counted.filter((member) => view.acceptsWrites(member));
    this.#strings.writes.push(isServed);
    if (keyspace.isActiveActive) {
      const isNear = (member: MemberIndex) => view.dataCenterOf(member) === view.home;
      this.#mergeable.writes.push(isServed && writable.some(isNear));
    }
    this.#majority.writes.push(hasCopies && writable.length >= majority(keyspace.n));
    this.hasWriteQuorum &&= isMetBy(need ?? [], counted, view);
  }

  summarize(): ServedCommands {
    return {
      strings: extentsOf(this.#strings),
      majority: extentsOf(this.#majority),
      ...(this.#mergeable.writes.length > 0 && { mergeable: extentsOf(this.#mergeable) }),
    };
  }
}

/**
 * Returns the sets of live primaries that count for the slots of a list. A rebuilding member counts
 * only for the slots that it has copied, unless quorum-reader.ts has nobody else to wait for.
 */
function listCountedPrimaries(
  keyspace: Keyspace,
  { primaries }: PreferenceList,
  view: MemberView,
): (readonly MemberIndex[])[] {
  const alive = primaries.filter((member) => view.isAlive(member));
  if (view.restrictions === undefined || alive.length === primaries.length) return [alive];
  const rebuilt = alive.filter((member) => !view.restrictions?.isRebuilding(member));
  return mayCountRebuilding(alive.length - rebuilt.length, keyspace) ? [alive] : [alive, rebuilt];
}

function extentsOf({ reads, writes }: Record<keyof Extents, readonly boolean[]>): Extents {
  return { reads: extentOf(reads), writes: extentOf(writes) };
}

function extentOf(served: readonly boolean[]): Extent {
  if (!served.includes(false)) return 'all';
  return served.includes(true) ? 'some' : 'none';
}

/**
 * Whether a write can succeed, counted as the coordinator does: at least one copy must be on a
 * primary.
 */
function isWritable(
  keyspace: Keyspace,
  { primaries, fallbacks }: PreferenceList,
  need: QuorumRequirement,
  view: MemberView,
): boolean {
  const writableAmong = (members: readonly MemberIndex[]) => {
    return members.filter((member) => view.isAlive(member) && view.acceptsWrites(member));
  };
  const owners = writableAmong(primaries);
  const isOrphaned = !primaries.some((member) => view.isAlive(member));
  if (owners.length === 0 && !(isOrphaned && keyspace.isSloppy)) return false;
  const candidates = keyspace.isSloppy ? [...owners, ...writableAmong(fallbacks)] : owners;
  const availableFor = (clause: Clause) =>
    Math.min(countInClause(view, primaries, clause), countInClause(view, candidates, clause));
  const countAvailable = (clause: Clause) => {
    if (clause.dataCenter !== undefined || keyspace.copies === undefined) {
      return availableFor(clause);
    }
    // A fallback substitutes only for primaries of its own data center.
    const dataCenters = Object.keys(keyspace.copies);
    return sumOf(dataCenters, (dataCenter) => availableFor({ ...clause, dataCenter }));
  };
  return need.every((clause) => isMet(clause, countAvailable));
}
