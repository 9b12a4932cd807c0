// The identity of a data directory, in the file `identity`:
//
//   magic "KVID" u32 · format u32 · cluster id 16 bytes · node id 20 bytes · incarnation u32 ·
//   clean u8 (1: closed cleanly) · last write of the log varint, 0 unless clean ·
//   topology, length-prefixed bytes, in formats 4 and 5 · crc32 u32 of everything before
//
// The file includes the topology once the cluster's membership differs from the initial
// configuration. From then on the directory, not the configuration, determines which cluster the
// node belongs to. This release writes format 5 with a topology, and format 6 without. They have
// the fields of formats 4 and 3. Every start writes the file before the commit log, so releases
// that would take the log's references (log/log-format.ts) for corruption refuse the directory.
//
// Why each start needs a new incarnation: a node sends a dot to its peers before its own disk has
// synced the write, and a peer may acknowledge it although it never became durable here. If the
// node then continued as the same actor, its next write would carry a version vector such as
// {A:90}, which covers every earlier dot of A, and the peer would discard the value that only it
// has. So every start creates a new actor, whose counter begins at 0. A clean shutdown is no
// exception: the directory may be a copy from that time, and the original node may have written
// since.
//
// An incarnation must never repeat, but a wiped or restored directory has no record of previous
// incarnations. The incarnation is therefore max(previous + 1, seconds since 2026), which repeats
// only if the wall clock is set back to before an earlier start.
//
// The `clean` flag is durably cleared before the engine writes, so it is set only while the
// directory is not being modified. The last log sequence is recorded with the flag, so that
// recovery can detect a log that has since lost its tail. On a full disk a node still opens to
// serve reads, and its incarnation is provisional until it is recorded (see OwnIdentity).

import { hasCode, messageOf } from '../../../base/errors.ts';
import type { Clock, Disk, Host, Timer } from '../../../base/host/host.ts';
import { type ClusterId, INCARNATION_EPOCH_MS, type NodeId } from '../../../base/ids.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { faultOf } from '../disk-fault.ts';
import type { Identity } from '../engine.ts';
import { engineClosed, foreignDirectory } from '../storage-errors.ts';
import { decodeFramed, encodeFramed, readWhole, replaceWhole } from './whole-file.ts';

export const IDENTITY_NAME = 'identity';
const FORMATS = { earlierPlain: 3, earlierWithTopology: 4, withTopology: 5, plain: 6 };
const FRAME = {
  name: IDENTITY_NAME,
  magic: 'KVID',
  format: FORMATS.plain,
  earlierFormats: [FORMATS.earlierPlain, FORMATS.earlierWithTopology, FORMATS.withTopology],
};

export type Owner = Pick<Identity, 'clusterId' | 'nodeId'>;

/** A directory's owner, together with the topology that the directory follows, if any. */
export type TopologyOwner = Owner & Pick<StoredIdentity, 'topology'>;

export interface StoredIdentity extends Omit<Identity, 'incarnationBefore'> {
  /**
   * Sequence of the last log write at a clean shutdown; undefined if the directory is in use or was
   * not closed cleanly.
   */
  readonly closedAt: number | undefined;
}

/**
 * Reads the identity file. Resolves with undefined for a new directory. Rejects with CORRUPTION,
 * NEWER_FORMAT or OLDER_FORMAT.
 */
export async function readIdentity(disk: Disk): Promise<StoredIdentity | undefined> {
  const bytes = await readWhole(disk, IDENTITY_NAME);
  return bytes === undefined ? undefined : decodeIdentity(bytes);
}

/**
 * Replaces the identity file, which is durable when the promise resolves. After a rejection, the
 * file may still hold the old identity.
 */
export function writeIdentity(disk: Disk, identity: StoredIdentity): Promise<void> {
  return replaceWhole(disk, IDENTITY_NAME, encodeIdentity(identity));
}

/** Throws FOREIGN_DIRECTORY if the directory belongs to another cluster or node. */
export function checkOwner(stored: StoredIdentity, expected: Owner): void {
  if (stored.topology === undefined && stored.clusterId !== expected.clusterId) {
    throw foreignDirectory('cluster', stored.clusterId, expected.clusterId);
  }
  if (stored.nodeId !== expected.nodeId) {
    throw foreignDirectory('node', stored.nodeId, expected.nodeId);
  }
}

/** The identity of an open directory. */
export type OpenIdentity = StoredIdentity & Identity;

/**
 * Durably starts a new incarnation. `previous` is the last known incarnation, or 0 if there is
 * none.
 */
export async function renewIdentity(
  host: Pick<Host, 'disk' | 'clock'>,
  owner: TopologyOwner,
  previous: number,
): Promise<OpenIdentity> {
  const identity = nextIdentity(host.clock, owner, previous);
  await writeIdentity(host.disk, identity);
  return identity;
}

/**
 * Like renewIdentity(), but on a full disk the incarnation is provisional and the file stays
 * unchanged.
 */
export async function maybeRenewIdentity(
  host: Pick<Host, 'disk' | 'clock'>,
  owner: TopologyOwner,
  previous: number,
): Promise<OpenIdentity> {
  try {
    return await renewIdentity(host, owner, previous);
  } catch (error) {
    if (!hasCode(error, 'DISK_FULL')) throw error;
    return { ...nextIdentity(host.clock, owner, previous), isProvisional: true };
  }
}

function nextIdentity(clock: Clock, owner: TopologyOwner, previous: number): OpenIdentity {
  const { clusterId, nodeId, topology } = owner;
  const ageMs = clock.wallMs() - INCARNATION_EPOCH_MS;
  const incarnation = Math.max(previous + 1, Math.floor(ageMs / 1000));
  const count = { incarnation, incarnationBefore: previous };
  return { clusterId, nodeId, topology, ...count, closedAt: undefined };
}

export function encodeIdentity(identity: StoredIdentity): Buffer {
  const format = identity.topology === undefined ? FORMATS.plain : FORMATS.withTopology;
  return encodeFramed({ ...FRAME, format }, (writer) => {
    writer.raw(Buffer.from(identity.clusterId, 'hex'));
    writer.raw(Buffer.from(identity.nodeId, 'hex'));
    writer.u32(identity.incarnation);
    writer.u8(identity.closedAt === undefined ? 0 : 1);
    writer.varint(identity.closedAt ?? 0);
    if (identity.topology !== undefined) writer.bytes(identity.topology);
  });
}

/** Decodes the contents of an identity file. Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT. */
export function decodeIdentity(bytes: Buffer): StoredIdentity {
  return decodeFramed(FRAME, bytes, (reader, format) => {
    const clusterId = reader.raw(16).toString('hex') as ClusterId;
    const nodeId = reader.raw(20).toString('hex') as NodeId;
    const incarnation = reader.u32();
    const isClean = reader.u8() === 1;
    const lastSequence = reader.varint();
    const hasTopology = format === FORMATS.withTopology || format === FORMATS.earlierWithTopology;
    const topology = hasTopology ? Buffer.from(reader.bytes()) : undefined;
    const closedAt = isClean ? lastSequence : undefined;
    return { clusterId, nodeId, incarnation, topology, closedAt };
  });
}

const RETRY_MS = 1_000;

/**
 * Manages the identity of an open engine: holds the current incarnation, renews it, and records a
 * clean shutdown.
 *
 * If the disk was too full to record the incarnation at startup, the incarnation is provisional,
 * and recording is retried every second. Until that succeeds, the node must not create dots or
 * write anything, because the identity file may still record a clean shutdown and the end of the
 * log.
 */
export class OwnIdentity {
  readonly #host: Pick<Host, 'clock' | 'disk' | 'log'>;
  #current: OpenIdentity;
  #renewal: Promise<Identity> | undefined;
  /** Serializes writes to the identity file, so that no write undoes what another has recorded. */
  readonly #writes = new SerialQueue();
  #retry: Timer | undefined;
  #isStopped = false;

  constructor(host: Pick<Host, 'clock' | 'disk' | 'log'>, identity: OpenIdentity) {
    this.#host = host;
    this.#current = identity;
    if (this.isProvisional) this.#retryLater();
  }

  get current(): Identity {
    return this.#current;
  }

  get isProvisional(): boolean {
    return this.#current.isProvisional === true;
  }

  /** Durably starts an incarnation that has created no dots yet and is later than `known`. */
  renew(known: number): Promise<Identity> {
    if (this.#isStopped) return Promise.reject(engineClosed());
    this.#renewal ??= this.#writes
      .run(() => this.#renew(known))
      .finally(() => {
        this.#renewal = undefined;
      });
    return this.#renewal;
  }

  /** Durably records the topology that the directory follows from now on. */
  async followTopology(topology: Buffer): Promise<void> {
    if (this.#isStopped) throw engineClosed();
    await this.#writes.run(async () => {
      if (this.isProvisional) await this.#renew(0);
      const next = { ...this.#current, topology };
      await writeIdentity(this.#host.disk, next);
      this.#current = next;
    });
  }

  /** Waits for a running renewal and prevents further renewals. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#retry?.cancel();
    await this.#writes.drained;
  }

  /**
   * Records a clean shutdown; `closedAt` is the sequence of the last log write. This step is
   * skipped if the system refuses it, in which case the next startup has more to check.
   */
  async recordCleanShutdown(closedAt: number): Promise<void> {
    if (this.isProvisional) return;
    try {
      await writeIdentity(this.#host.disk, { ...this.#current, closedAt });
    } catch (error) {
      if (faultOf(error) === 'failing') throw error;
      this.#host.log.warn('clean-end-not-noted', { why: messageOf(error) });
    }
  }

  #retryLater(): void {
    this.#retry = this.#host.clock.after(RETRY_MS, async () => {
      try {
        if (this.isProvisional) await this.renew(0);
      } catch (error) {
        const why = messageOf(error);
        if (!hasCode(error, 'DISK_FULL')) this.#host.log.error('identity-not-noted', { why });
        if (!this.#isStopped) this.#retryLater();
      }
    });
  }

  async #renew(known: number): Promise<Identity> {
    const { incarnation } = this.#current;
    if (this.isProvisional && known < incarnation) {
      await writeIdentity(this.#host.disk, this.#current);
      this.#current = { ...this.#current, isProvisional: false };
      return this.#current;
    }
    const previous = Math.max(incarnation, known);
    this.#current = await renewIdentity(this.#host, this.#current, previous);
    // If no peer reported a later incarnation, this node requested the renewal itself, so it is not
    // a warning.
    const level = known === 0 ? 'info' : 'warn';
    const fields = { incarnation: this.#current.incarnation, known };
    this.#host.log[level]('incarnation-renewed', fields);
    return this.#current;
  }
}
