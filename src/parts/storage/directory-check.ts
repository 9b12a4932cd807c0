// Checks a data directory that no node is using and reports what a node would find at startup.
// Verifies the identity, the manifest, the settings, every block of every table, every large value
// and every log batch. The check is read-only.

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { Disk, Host } from '../../base/host/host.ts';
import { type DropMap, NO_DROPS } from './drop-map.ts';
import { IDENTITY_NAME, readIdentity, type StoredIdentity } from './files/identity-file.ts';
import { LIMIT_NAME, readSettingsFile, SETTINGS_NAME } from './files/settings-file.ts';
import type { ChangeTarget } from './log/log-format.ts';
import { inspectLog } from './log/log-recovery.ts';
import { BlockCache } from './sstable/block-cache.ts';
import { openTable } from './sstable/table-reader.ts';
import { type TableInfo, tableName } from './table-entry.ts';
import { EMPTY_MANIFEST, MANIFEST_NAME, type Manifest, readManifest } from './tables/manifest.ts';
import { expectationOf, fileNumberOf, leftoversOf } from './tables/table-recovery.ts';
import { openValueFile, valuesName } from './values/value-file.ts';
import { sumBytesByFile } from './values/value-pointer.ts';

export interface DirectoryFinding {
  /** Name of the file, or `log` for all log segments. */
  readonly file: string;
  /**
   * `sound`: intact. `leftover`: harmless, and deleted at the next startup. `damaged`: data is
   * missing or startup fails.
   */
  readonly verdict: 'sound' | 'leftover' | 'damaged';
  readonly what: string;
  /** What the node would do about the finding at startup; undefined if the file is intact. */
  readonly onStart?: string;
}

export interface DirectoryReport {
  readonly identity: StoredIdentity | undefined;
  readonly findings: readonly DirectoryFinding[];
  readonly isSound: boolean;
}

type CheckHost = Pick<Host, 'disk' | 'log'>;

const ON_START_REFUSES = 'refuses to open; nothing is changed';
const ON_START_NEEDS_DELETION = 'refuses to open until you delete this file, which has no keys';
const ON_START_SERVES_INTACT_DATA =
  'opens; unreadable data returns CORRUPTION until it is rebuilt from other nodes';

/**
 * Checks the data directory. Rejects with DIRECTORY_LOCKED if a node is using it, or with IO_ERROR.
 */
export async function checkDirectory(host: CheckHost): Promise<DirectoryReport> {
  await using _lock = await host.disk.lock();
  return await new DirectoryCheck(host).run();
}

class DirectoryCheck {
  readonly #host: CheckHost;
  readonly #findings: DirectoryFinding[] = [];

  constructor(host: CheckHost) {
    this.#host = host;
  }

  async run(): Promise<DirectoryReport> {
    const identity = await this.#checkIdentity();
    const manifest = await this.#checkManifest();
    for (const file of [SETTINGS_NAME, LIMIT_NAME]) {
      await this.#attempt(file, ON_START_NEEDS_DELETION, () =>
        readSettingsFile(this.#host.disk, file),
      );
    }
    const names = await this.#host.disk.list();
    for (const file of leftoversOf(names, manifest ?? EMPTY_MANIFEST)) {
      // Without a manifest it is unknown which tables are needed.
      if (manifest === undefined && fileNumberOf(file) !== undefined) continue;
      const what = 'half-written or obsolete';
      this.#findings.push({ file, verdict: 'leftover', what, onStart: 'removes it' });
    }
    const drops = await this.#checkLog(identity, manifest);
    for (const { info } of manifest?.tables ?? []) {
      if (drops.hidesTable(info)) this.#reportDroppedTable(info);
      else await this.#checkTable(info);
    }
    const shown = (manifest?.tables ?? []).filter(({ info }) => !drops.hidesTable(info));
    const uses = shown.flatMap(({ info }) => info.values);
    for (const [number, bytes] of sumBytesByFile(uses)) await this.#checkValueFile(number, bytes);
    const isSound = this.#findings.every(({ verdict }) => verdict !== 'damaged');
    return { identity, findings: this.#findings, isSound };
  }

  async #checkIdentity(): Promise<StoredIdentity | undefined> {
    const identity = await this.#attempt(IDENTITY_NAME, ON_START_REFUSES, () =>
      readIdentity(this.#host.disk),
    );
    if (identity !== undefined) {
      const { incarnation, closedAt, nodeId } = identity;
      const end = closedAt === undefined ? 'in use or not closed cleanly' : 'closed cleanly';
      const what = `node ${nodeId}, incarnation ${incarnation}, ${end}`;
      this.#findings.push({ file: IDENTITY_NAME, verdict: 'sound', what });
    }
    return identity;
  }

  async #checkManifest(): Promise<Manifest | undefined> {
    const { disk } = this.#host;
    const manifest = await this.#attempt(MANIFEST_NAME, ON_START_REFUSES, () => readManifest(disk));
    const file = (await disk.list()).find((name) => fileNumberOf(name) !== undefined);
    const isReported = this.#findings.some(({ file }) => file === MANIFEST_NAME);
    if (manifest !== undefined) {
      const { drops, firstSegment, flushedSequence, summary, tables } = manifest;
      const keys = `${summary.liveKeys} live keys`;
      const log = `log replay starts at segment ${firstSegment}`;
      const held = `${tables.length} tables, ${keys}, with writes up to ${flushedSequence}`;
      const dropped = drops.length === 0 ? '' : `, excluding data hidden by ${drops.length} drops`;
      const what = `${held}${dropped}; ${log}`;
      this.#findings.push({ file: MANIFEST_NAME, verdict: 'sound', what });
    } else if (file !== undefined && !isReported) {
      const what = `missing, though ${file} exists`;
      const finding = { file: MANIFEST_NAME, what, onStart: ON_START_REFUSES };
      this.#findings.push({ ...finding, verdict: 'damaged' });
    }
    return manifest;
  }

  #reportDroppedTable({ number }: TableInfo): void {
    const what = 'all of its entries were dropped; not verified';
    const finding = { file: tableName(number), what, onStart: 'removes it' };
    this.#findings.push({ ...finding, verdict: 'leftover' });
  }

  async #checkTable(info: TableInfo): Promise<void> {
    const file = tableName(info.number);
    const isSound = await this.#attempt(file, ON_START_SERVES_INTACT_DATA, () =>
      verifyTable(this.#host.disk, info),
    );
    if (isSound === undefined) return;
    const what = isSound
      ? `level ${info.level}, ${info.entries} entries, ${info.bytes} bytes, all blocks verified`
      : 'does not match the table listed in the manifest';
    if (isSound) this.#findings.push({ file, verdict: 'sound', what });
    else
      this.#findings.push({ file, verdict: 'damaged', what, onStart: ON_START_SERVES_INTACT_DATA });
  }

  async #checkValueFile(number: number, liveBytes: number): Promise<void> {
    const file = valuesName(number);
    const bytes = await this.#attempt(file, ON_START_SERVES_INTACT_DATA, () =>
      verifyValueFile(this.#host.disk, number),
    );
    if (bytes === undefined) return;
    const what = `${bytes} bytes of large values (${liveBytes} live), all verified`;
    this.#findings.push({ file, verdict: 'sound', what });
  }

  /** Checks the log and returns the drops recorded in the manifest and the log. */
  async #checkLog(
    identity: StoredIdentity | undefined,
    manifest: Manifest | undefined,
  ): Promise<DropMap> {
    const known = manifest ?? EMPTY_MANIFEST;
    const expectation = expectationOf(identity, manifest !== undefined, known);
    let changes = 0;
    const drops = [...known.drops];
    const target: ChangeTarget = {
      apply: () => {
        changes += 1;
      },
      drop: (range, sequence) => {
        changes += 1;
        drops.push({ ...range, sequence });
      },
      noteTime: () => undefined,
    };
    const found = await this.#attempt('log', ON_START_REFUSES, () => {
      return inspectLog(this.#host, expectation, target);
    });
    const map = NO_DROPS.with(drops);
    if (found === undefined) return map;
    const { batches, bytesCut, lastSequence } = found;
    const beyond = `${changes} changes not yet in tables`;
    const what = `${batches} batches, ${beyond}, up to write ${lastSequence}`;
    this.#findings.push({ file: 'log', verdict: 'sound', what });
    if (bytesCut === 0) return map;
    const torn = `a torn tail of ${bytesCut} bytes that was never acknowledged`;
    this.#findings.push({ file: 'log', verdict: 'leftover', what: torn, onStart: 'truncates it' });
    return map;
  }

  /** Returns the result of `read`. If it fails, records a finding and returns undefined. */
  async #attempt<T>(file: string, onStart: string, read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      const what = `${error.code}: ${messageOf(error)}`;
      const isFormat = error.code === 'NEWER_FORMAT' || error.code === 'OLDER_FORMAT';
      const finding = { file, what, onStart: isFormat ? ON_START_REFUSES : onStart };
      this.#findings.push({ ...finding, verdict: 'damaged' });
      return undefined;
    }
  }
}

/**
 * Verifies a value file and returns the size of its records. Rejects with CORRUPTION or IO_ERROR.
 */
async function verifyValueFile(disk: Disk, number: number): Promise<number> {
  await using file = await openValueFile(disk, number);
  await file.verify();
  return file.recordsBytes;
}

/**
 * Verifies every block of a table. Returns false if the table does not match its manifest entry.
 * Rejects with CORRUPTION or IO_ERROR.
 */
async function verifyTable(disk: Disk, info: TableInfo): Promise<boolean> {
  await using table = await openTable(disk, info.number, new BlockCache(0));
  await table.verify();
  return table.info.entries === info.entries && table.info.bytes === info.bytes;
}
