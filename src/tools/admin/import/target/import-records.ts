// The target's records of finished imports (cluster/keyspace/bulk-load/finished-imports.ts). A
// record is a checksum of the names of the imported keys. An import needs no records, and has none
// if the target is a Redis server or an earlier release, or if the user may not load the keyspace.

import { crc32 } from 'node:zlib';
import { KvorumError } from '../../../../base/errors.ts';
import type { LastImport } from '../../../../server/api/loads.ts';
import type { ClusterCopies } from '../../backup/cluster-copies.ts';
import { keyspacePath } from '../../http-request.ts';
import { BRIEF_RETRY_MS } from '../../load/load-lease.ts';

/** Adds a key to a checksum, or takes it out. The order of the keys does not matter. */
export function updateChecksum(checksum: number, key: Buffer, sign: 1 | -1 = 1): number {
  return (checksum + sign * crc32(key)) >>> 0;
}

export class ImportRecords {
  readonly #connect: () => Promise<ClusterCopies | undefined>;
  #cluster: Promise<ClusterCopies | undefined> | undefined;

  constructor(connect: () => Promise<ClusterCopies | undefined>) {
    this.#connect = connect;
  }

  async read(keyspace: string): Promise<number | undefined> {
    const { source } = await this.#request('GET', keyspace);
    return source === undefined ? undefined : Number(source);
  }

  async write(keyspace: string, checksum: number): Promise<void> {
    await this.#request('PUT', keyspace, { source: String(checksum) });
  }

  async end(keyspace: string): Promise<void> {
    await this.#request('PUT', keyspace, {});
  }

  async #request(method: 'GET' | 'PUT', keyspace: string, body?: LastImport): Promise<LastImport> {
    const path = `${keyspacePath(keyspace)}/last-import`;
    try {
      this.#cluster ??= this.#connect();
      const cluster = await this.#cluster;
      const request = { method, path, body, retryMs: BRIEF_RETRY_MS };
      return (await cluster?.requestJson<LastImport>(request)) ?? {};
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return {};
    }
  }
}
