// Fingerprints of keyspace definitions, which nodes exchange by gossip.

import { crc32 } from '../../base/checksum.ts';
import { NODE_NUMBER_MAX } from '../../dynamo/causality/dot.ts';
import type { Stamp } from '../../dynamo/membership/gossip-message.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { KeyspaceRecord } from '../topology/keyspace-records.ts';

const FIRST_MARKER = NODE_NUMBER_MAX + 1;
const NONE: readonly number[] = [];

/**
 * Detects keyspaces that are not configured identically on all nodes. Without this check, one node
 * could store shopping carts in the keyspace that another treats as its ledger, and nothing would
 * report it.
 *
 * Each node adds a fingerprint of each of its keyspaces to every gossip digest. A fingerprint has
 * the form of a member's stamp, with a node number that no member can have, since node numbers have
 * 21 bits. Gossip itself ignores it, like any stamp of an unknown member:
 *
 *     member       2^21 + the number of the keyspace
 *     generation   the fingerprint
 *     version      1 if the keyspace is linearizable, otherwise 0
 *
 * If a keyspace is linearizable on even one node, that applies to all: the other nodes reject its
 * requests, and their writes are rejected.
 *
 * Databases without their own configuration are omitted, because most nodes have no other
 * keyspaces. Keyspaces that the topology records are not compared, because no configuration applies
 * to them.
 */
export class KeyspaceFingerprints {
  /** The fingerprints of this node, to be added to each of its digests. */
  readonly stamps: Stamp[] = [];
  /** The numbers of keyspaces that are linearizable on another node, and not on this one. */
  overruled: ReadonlySet<number> = new Set();
  #recorded: ReadonlySet<number> = new Set();
  #own: ReadonlyMap<number, number> = new Map();
  #ownLinearizable: ReadonlySet<number> = new Set();
  /** For each member, the numbers of the keyspaces that it configures differently. */
  readonly #differing: (readonly number[] | undefined)[] = [];
  /** For each member, the numbers of the keyspaces that are linearizable on it. */
  readonly #linearizable: (ReadonlySet<number> | undefined)[] = [];
  /** The members that have sent a digest since this node started. */
  readonly #heard = new Set<MemberIndex>();

  constructor(keyspaces: readonly Keyspace[], records?: readonly KeyspaceRecord[]) {
    this.setKeyspaces(keyspaces, records);
  }

  /** Replaces the keyspaces of this node. */
  setKeyspaces(keyspaces: readonly Keyspace[], records: readonly KeyspaceRecord[] = []): void {
    this.#recorded = new Set(records.map(({ keyspace }) => keyspace.number));
    this.stamps.length = 0;
    for (const keyspace of keyspaces) {
      // Keyspace 0 is never omitted, because a digest without any fingerprint is not compared.
      const isOmitted = this.#recorded.has(keyspace.number) || isPlainDatabase(keyspace);
      if (isOmitted && keyspace.number !== 0) continue;
      const member = FIRST_MARKER + keyspace.number;
      const generation = fingerprintOf(keyspace);
      const version = keyspace.isLinearizable ? 1 : 0;
      this.stamps.push({ member, generation, version, hasLeft: false });
    }
    this.#own = fingerprintsIn(this.stamps);
    this.#ownLinearizable = linearizableIn(this.stamps);
    this.#updateOverruled();
  }

  /** Compares the stamps of a digest from `member`. */
  recordDigest(member: MemberIndex, stamps: readonly Stamp[]): void {
    this.#heard.add(member);
    const theirs = fingerprintsIn(stamps);
    if (theirs.size === 0) return;
    const numbers = new Set([...this.#own.keys(), ...theirs.keys()]);
    const differing = [...numbers].filter((each) => theirs.get(each) !== this.#own.get(each));
    this.#differing[member] = differing.sort((a, b) => a - b);
    this.#linearizable[member] = linearizableIn(stamps);
    this.#updateOverruled();
  }

  /**
   * Whether the keyspace is linearizable on this node, but the member has not reported the same.
   */
  isWeakerOn(member: MemberIndex, number: number): boolean {
    if (this.#recorded.has(number)) return false;
    return this.#ownLinearizable.has(number) && !this.#linearizable[member]?.has(number);
  }

  hasHeardFrom(member: MemberIndex): boolean {
    return this.#heard.has(member);
  }

  /** Returns the members that report the keyspace as linearizable. */
  linearizableOn(number: number): readonly MemberIndex[] {
    return [...this.#linearizable.keys()].filter((each) => this.#linearizable[each]?.has(number));
  }

  #updateOverruled(): void {
    const all = this.#linearizable.flatMap((numbers) => [...(numbers ?? [])]);
    const configured = all.filter((number) => !this.#recorded.has(number));
    this.overruled = new Set(configured.filter((number) => !this.#ownLinearizable.has(number)));
  }

  /** Whether the member has reported the same definition of the keyspace. */
  isSameOn(member: MemberIndex, number: number): boolean {
    return this.#differing[member]?.includes(number) === false;
  }

  differing(member: MemberIndex): readonly number[] {
    return this.#differing[member]?.filter((number) => !this.#recorded.has(number)) ?? NONE;
  }
}

function linearizableIn(stamps: readonly Stamp[]): ReadonlySet<number> {
  const linearizableStamps = stamps.filter(
    ({ member, version }) => member >= FIRST_MARKER && version > 0,
  );
  return new Set(linearizableStamps.map(({ member }) => member - FIRST_MARKER));
}

function fingerprintsIn(stamps: readonly Stamp[]): Map<number, number> {
  const fingerprints = stamps.filter(({ member }) => member >= FIRST_MARKER);
  return new Map(fingerprints.map(({ member, generation }) => [member - FIRST_MARKER, generation]));
}

/**
 * Returns the fingerprint of a keyspace. It must be equal on nodes of all releases, so a setting
 * that a later release adds may be included only if it differs from the default. The path of a
 * merge module is omitted, because it may differ between nodes.
 */
function fingerprintOf({ copies = {}, merge, limits, ...keyspace }: Keyspace): number {
  const { name, n, r, w, conflictRule, isLinearizable, isSloppy, durability, ttlMs } = keyspace;
  const { siblingsWarned, siblingsMax, objectBytesMax } = limits;
  const copiesByDataCenter = Object.entries(copies).sort(([a], [b]) => (a < b ? -1 : 1));
  const coreSettings = [
    name,
    n,
    copiesByDataCenter,
    r,
    w,
    conflictRule,
    merge?.name,
    merge?.limitMs,
  ];
  const otherSettings = [isSloppy, durability, ttlMs, siblingsWarned, siblingsMax, objectBytesMax];
  const { partition = 'auto' } = keyspace;
  const added = [
    ...(isLinearizable ? ['linearizable'] : []),
    ...(partition === 'auto' ? [] : [`partition ${partition}`]),
    ...(keyspace.order === 'key' ? ['order key'] : []),
    ...(keyspace.isActiveActive ? ['active-active'] : []),
  ];
  return crc32(Buffer.from(JSON.stringify([...coreSettings, ...otherSettings, ...added])));
}
