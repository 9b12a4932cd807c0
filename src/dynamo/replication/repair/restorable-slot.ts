// Checks whether the other replicas can restore a corrupt slot of this node, by the two conditions
// of corruption-repair.ts. It holds one range of keys of each replica in memory at a time.

import { ByteReader } from '../../../base/bytes.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Digest } from '../../../parts/storage/engine-key.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, isBehind, type ObjectVersion } from '../../causality/siblings.ts';
import { readableIn } from '../../local-data/readable-entries.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { digestOfSlot, EMPTY_DIGEST, isSameDigest } from '../../protocol/key-digest.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { ALL_BUCKETS, xor } from './key-fingerprints.ts';
import { isUpTo } from './key-ranges.ts';

const NO_FINGERPRINTS = Buffer.alloc(0);
/** Each pass sends the keys that were written during the previous pass, and so is shorter. */
const CATCH_UP_PASSES_MAX = 16;
const PUSH_CONCURRENCY = 64;

/** Returns the digest of the local copy if the other replicas can restore it. */
export async function restorableDigest(
  context: ReplicationContext,
  at: SlotAt,
): Promise<Digest | undefined> {
  const { engine, view } = context;
  const keyspace = view.keyspace(at.keyspace);
  const replicas = view.replicas(keyspace, at.slot);
  const others = replicas.filter((member) => member !== view.self);
  const readers = view.primaries(keyspace, at.slot).filter((member) => member !== view.self);
  const isOwner = others.length < replicas.length;
  const members: MemberIndex[] = [];
  for (const member of others) {
    const copy = new RemoteCopy(context, member, at);
    if (!view.isAlive(member) || !(await copy.listUpTo(undefined))) continue;
    if (isOwner && isSameDigest(copy.digest, digestOfSlot(engine, at))) return copy.digest;
    if (!copy.isRebuilding) members.push(member);
  }
  const needed = readers.length > 0 ? readers : others;
  if (members.length === 0 || !needed.every((each) => members.includes(each))) return undefined;
  return await pushSlot(context, at, members);
}

/**
 * Gives the members all that is readable here, and returns the digest of that state. A large slot
 * rarely stays unchanged while it is read, so the keys that are written meanwhile follow.
 */
async function pushSlot(
  context: ReplicationContext,
  at: SlotAt,
  members: readonly MemberIndex[],
): Promise<Digest | undefined> {
  const { engine, replica } = context;
  const record = replica.writtenSlots.begin(at.keyspace, at.slot);
  try {
    if (!(await pushReadableEntries(context, at, members))) return undefined;
    for (let pass = 0; pass < CATCH_UP_PASSES_MAX; pass++) {
      const keys = record.keysIn(at.slot);
      if (keys === undefined) return undefined;
      if (keys.length === 0) return digestOfSlot(engine, at);
      record.forgetKeys();
      const arePushed = await fanOut(keys, PUSH_CONCURRENCY, async (key) => {
        const stored = await engine.get({ ...at, key });
        return (
          !stored || (await pushObject(context, members, { ...at, key, object: stored.value }))
        );
      });
      if (arePushed.includes(false)) return undefined;
    }
    return undefined;
  } finally {
    replica.writtenSlots.end(record);
  }
}

/** Sends the members each readable entry that none of them has. Returns whether that succeeded. */
async function pushReadableEntries(
  context: ReplicationContext,
  at: SlotAt,
  members: readonly MemberIndex[],
): Promise<boolean> {
  const copies = members.map((member) => new RemoteCopy(context, member, at));
  for await (const { key, value: object } of readableIn(context.engine, at)) {
    for (const copy of copies) if (!(await copy.listUpTo(key)) || copy.isRebuilding) return false;
    const version = readVersion(new ByteReader(object));
    if (copies.some((copy) => !isBehind(copy.versionOf(key), version))) continue;
    if (!(await pushObject(context, members, { ...at, key, object }))) return false;
  }
  return true;
}

async function pushObject(
  { peers, requestMs }: ReplicationContext,
  members: readonly MemberIndex[],
  copy: KeyAt & { readonly object: Buffer },
): Promise<boolean> {
  const request = { ...copy, kind: 'store-copy' } as const;
  const calls = members.map((member) => callPeer(peers, member, request, requestMs));
  return (await Promise.all(calls)).every(({ kind }) => kind === 'stored');
}

/** A cursor over the copy of a slot on another node, which can list only what it can read. */
export class RemoteCopy {
  /** XOR of the digests of all keys that have been listed. */
  digest = EMPTY_DIGEST;
  /** Whether the node may be missing writes that it once acknowledged. */
  isRebuilding = false;
  readonly #context: ReplicationContext;
  readonly #member: MemberIndex;
  readonly #at: SlotAt;
  /** Maps each key of the current range, as a latin1 string, to its version. */
  #versions = new Map<string, ObjectVersion>();
  #stoppedAt: Buffer | undefined;
  #isAtEnd = false;

  constructor(context: ReplicationContext, member: MemberIndex, at: SlotAt) {
    this.#context = context;
    this.#member = member;
    this.#at = at;
  }

  /** Advances to the range of the key, or to the last range. Returns false if a request fails. */
  async listUpTo(key: Buffer | undefined): Promise<boolean> {
    const { peers, requestMs } = this.#context;
    const { keyspace, slot } = this.#at;
    while (!this.#isAtEnd) {
      const after = this.#stoppedAt;
      if (key !== undefined && after !== undefined && isUpTo(key, after)) break;
      const ranges = [
        { slot, after, last: undefined, buckets: ALL_BUCKETS, fingerprints: NO_FINGERPRINTS },
      ];
      const request = { kind: 'compare-ranges', keyspace, salt: 0, ranges } as const;
      const response = await callPeer(peers, this.#member, request, requestMs);
      if (response.kind !== 'ranges' || response.ranges[0] === undefined) return false;
      const { digest, keys, stoppedAt } = response.ranges[0];
      this.digest = xor(this.digest, digest);
      this.isRebuilding ||= response.isRebuilding;
      this.#versions = new Map(keys.map((each) => [each.key.toString('latin1'), each.version]));
      this.#stoppedAt = stoppedAt;
      this.#isAtEnd = stoppedAt === undefined;
    }
    return true;
  }

  /** Returns the version of a key in the current range. */
  versionOf(key: Buffer): ObjectVersion {
    return this.#versions.get(key.toString('latin1')) ?? EMPTY_OBJECT;
  }
}
