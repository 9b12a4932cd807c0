// The UUID that distinguishes this cluster from every other cluster. The cluster id cannot do that,
// because it is a digest of the first configuration, so all clusters that began with the same names
// share it.
//
// Every frame carries the UUID of its sender, and frames with another UUID are rejected. A node
// without a UUID (with an empty directory, or one from an earlier release) adopts the UUID of any
// member. The first member generates a UUID once every other member has reported that it has none.
// A majority would not be enough, because the missing member may be the only one that has kept its
// disk.
//
// The UUID has version 7 (RFC 9562), so it also records when it was generated. When most nodes
// move to new addresses, they may be copies, so they replace its last bytes (move-verdict.ts).

import { messageOf } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import {
  type ClusterUuid,
  ORIGIN_BYTES,
  UUID_BYTES,
  uuidFromBytes,
  uuidToBytes,
} from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { FrameHeader } from '../../../dynamo/protocol/wire/wire.ts';
import { type Identity, isCorruption } from '../../../parts/storage/engine.ts';
import {
  type ClusterRecord,
  readClusterRecord,
  writeClusterRecord,
} from '../../../parts/storage/open-engine.ts';
import type { ClusterMap } from '../cluster-map.ts';

const TIME_BYTES = 6;
/** Pause after a failed attempt to record the UUID, usually on a full disk. */
const RETRY_MS = 5_000;

type IdentityHost = Pick<Host, 'clock' | 'disk' | 'log' | 'random'>;

export class ClusterIdentity {
  /** Whether the directory was empty when this process started. An upgraded directory was not. */
  readonly isFirstRun: boolean;
  readonly #host: IdentityHost;
  readonly #map: ClusterMap;
  #bytes: Buffer | undefined;
  /** For each member, the epoch of its latest frame that reported no UUID. */
  readonly #epochWithoutUuid: number[] = [];
  /** Monotonic time of the next attempt to record the UUID; Infinity if none is needed. */
  #recordDueMs = Number.POSITIVE_INFINITY;
  #recording: Promise<void> | undefined;

  private constructor(host: IdentityHost, map: ClusterMap, isFirstRun: boolean) {
    this.isFirstRun = isFirstRun;
    this.#host = host;
    this.#map = map;
  }

  /**
   * Loads the cluster identity. `directory` is the identity with which the engine was opened.
   * `joined` is the UUID that a joining node received from the cluster. Rejects with IO_ERROR or
   * NEWER_FORMAT.
   */
  static async load(
    host: IdentityHost,
    map: ClusterMap,
    { directory, joined }: { directory: Identity; joined: ClusterUuid | undefined },
  ): Promise<ClusterIdentity> {
    const isEmpty = directory.incarnationBefore === 0 && directory.topology === undefined;
    const identity = new ClusterIdentity(host, map, isEmpty);
    let stored = (await readIntactRecord(host))?.uuid;
    if (isEmpty && stored !== undefined) {
      // The cluster record is reset because it has outlived the data that it described.
      await writeClusterRecord(host.disk, { uuid: undefined });
      stored = undefined;
    }
    if (stored !== undefined) identity.#bytes = uuidToBytes(stored);
    else if (joined !== undefined) identity.adopt(uuidToBytes(joined));
    else identity.#generateIfDue();
    await identity.#recording;
    return identity;
  }

  get uuid(): ClusterUuid | undefined {
    return this.#bytes && uuidFromBytes(this.#bytes);
  }

  /** The UUID as frames carry it. */
  get bytes(): Buffer | undefined {
    return this.#bytes;
  }

  /** Whether this node has a UUID, and it is this one. */
  has(uuid: Buffer | undefined): boolean {
    return uuid !== undefined && this.#bytes?.equals(uuid) === true;
  }

  /** Whether both this node and the sender of a frame have a UUID, and the two differ. */
  conflictsWith(uuid: Buffer | undefined): boolean {
    return uuid !== undefined && this.#bytes !== undefined && !this.#bytes.equals(uuid);
  }

  /** Learns from the header of a member's frame. Call it for each accepted frame. */
  observeHeader(member: MemberIndex, { clusterUuid, epoch }: FrameHeader): void {
    if (this.#bytes !== undefined) return;
    if (clusterUuid !== undefined) this.adopt(Buffer.from(clusterUuid));
    else {
      this.#epochWithoutUuid[member] = epoch;
      this.#generateIfDue();
    }
  }

  /** Generates or records the UUID when that is due. Call it regularly. */
  tick(nowMs: number): void {
    if (this.#bytes === undefined) this.#generateIfDue();
    else if (nowMs >= this.#recordDueMs) this.#recording = this.#record();
  }

  /** Waits for a pending write of the UUID. Call it when no more frames or ticks arrive. */
  async close(): Promise<void> {
    await this.#recording;
  }

  #generateIfDue(): void {
    const map = this.#map;
    const [first, ...others] = map.present;
    const hasNone = (member: MemberIndex) => {
      return map.isAlive(member) && this.#epochWithoutUuid[member] === map.epoch;
    };
    if (first !== map.self || !others.every(hasNone)) return;
    this.adopt(this.generateBranch());
  }

  /** Returns a new UUID with the origin of the current one, if there is one. */
  generateBranch(): Buffer {
    const { clock, random } = this.#host;
    const bytes = generateUuid(clock.wallMs(), random.bytes(UUID_BYTES));
    this.#bytes?.copy(bytes, 0, 0, ORIGIN_BYTES);
    return bytes;
  }

  adopt(bytes: Buffer): void {
    this.#bytes = bytes;
    this.#host.log.info('cluster identified', { uuid: this.uuid });
    const record = () => this.#record();
    this.#recording = this.#recording?.then(record) ?? record();
  }

  async #record(): Promise<void> {
    const { clock, disk, log } = this.#host;
    this.#recordDueMs = Number.POSITIVE_INFINITY;
    try {
      await writeClusterRecord(disk, { uuid: this.uuid });
    } catch (error) {
      log.warn('cluster UUID not recorded', { why: messageOf(error) });
      this.#recordDueMs = clock.monotonicMs() + RETRY_MS;
    }
  }
}

/**
 * Reads the cluster record. A corrupt file counts as missing, because other members know the UUID.
 */
export async function readIntactRecord({
  disk,
  log,
}: Pick<Host, 'disk' | 'log'>): Promise<ClusterRecord | undefined> {
  try {
    return await readClusterRecord(disk);
  } catch (error) {
    if (!isCorruption(error)) throw error;
    log.warn('cluster UUID not read', { why: messageOf(error) });
    return undefined;
  }
}

export function generateUuid(wallMs: number, randomBytes: Uint8Array): Buffer {
  const bytes = Buffer.from(randomBytes);
  bytes.writeUIntBE(Math.max(0, wallMs), 0, TIME_BYTES);
  bytes.writeUInt8(0x70 | (bytes.readUInt8(6) & 0x0f), 6); // Set the UUID version to 7.
  bytes.writeUInt8(0x80 | (bytes.readUInt8(8) & 0x3f), 8); // Set the UUID variant bits (RFC 9562).
  return bytes;
}

/** Returns the milliseconds from the generation of a UUID to the time `wallMs`. */
export function uuidAgeMs(uuid: Buffer, wallMs: number): number {
  return wallMs - uuidTimeMs(uuid);
}

export function uuidTimeMs(uuid: Buffer): number {
  return uuid.readUIntBE(0, TIME_BYTES);
}
