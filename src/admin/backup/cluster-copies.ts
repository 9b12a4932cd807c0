// The CLI's client for the backup routes of the HTTP API. Any node can serve them, so a failed
// request is retried on the next node. A backup thus survives the restart or loss of a node.

import { Readable } from 'node:stream';
import { buffer, json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ChangeResponse } from '../../api/keyspaces.ts';
import type { DefinitionOutcomes, Definitions, ExistingPolicy } from '../../api/maintenance.ts';
import { type ErrorCode, hasCode, KvorumError } from '../../base/errors.ts';
import { splitAddress } from '../../base/ids.ts';
import type { KeyspaceOptions } from '../../config/keyspace-options.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';
import type { ChunkPage, Keyspace, RestoreExtent } from '../../node/store.ts';
import { otherClusterError, requireCluster } from '../cluster-check.ts';
import {
  fetchJson,
  type HttpFlags,
  openResponse,
  requestJson,
  resolveHttpUrl,
} from '../http-request.ts';
import { addressOf, tlsFor, withProtocol } from '../node-urls.ts';

/** A keyspace as the HTTP API describes it. */
export interface ClusterKeyspace extends Omit<Keyspace, 'merge'> {
  readonly merge?: { readonly name: string; readonly limitMs: number } | undefined;
  /** This field and the next are absent in backups of earlier releases. */
  readonly options?: KeyspaceOptions | undefined;
  readonly definedBy?: 'configuration' | 'cluster' | undefined;
}

interface ClusterIdentity {
  readonly clusterId: string;
  /** The cluster UUID; absent until all members have run a release that supports cluster UUIDs. */
  readonly clusterUuid?: string | undefined;
}

export interface Digests {
  /** The slot digests, 8 bytes per slot. */
  readonly digests: Buffer;
  /** The node's time when the digests were read, which a restore uses as its start time. */
  readonly time: string;
}

export interface Page {
  readonly parts: Buffer;
  readonly next: string | undefined;
}

export interface RestoredKeys {
  readonly written: number;
  readonly deleted: number;
  readonly left: number;
  /** Number of keys in `left` that have expired. Absent if zero. */
  readonly expired?: number;
}

/** How long a request is retried before it fails. */
const RETRY_TIMEOUT_MS = 60_000;
const PAUSE_MS = 500;
const DEFINITIONS = '/v1/definitions';

/** Transient errors, after which a retry may succeed. */
const TRANSIENT_ERRORS: readonly ErrorCode[] = [
  'CLOSED',
  'NO_ANSWER',
  'NOT_ENOUGH_REPLICAS',
  'OVERLOADED',
  'UNREACHABLE',
];

export class ClusterCopies {
  readonly clusterId: string;
  readonly clusterUuid: string | undefined;
  readonly #urls: readonly URL[];
  readonly #timeoutMs: number;
  /** Index of the URL that requests currently go to. */
  #urlIndex = 0;
  /** Index of the URL that was verified last. A failure resets it, because addresses are reused. */
  #verifiedIndex = 0;

  private constructor(identity: ClusterIdentity, urls: readonly URL[], timeoutMs: number) {
    this.clusterId = identity.clusterId;
    this.clusterUuid = identity.clusterUuid;
    this.#urls = urls;
    this.#timeoutMs = timeoutMs;
  }

  /** Discovers the cluster's members. Rejects like fetchJson(). */
  static async open(flags: HttpFlags): Promise<ClusterCopies> {
    const status = (await fetchJson(flags, '/v1/status')) as ClusterIdentity & {
      readonly members: readonly { readonly clientAddress: string; readonly httpAddress: string }[];
    };
    const own = await resolveHttpUrl(flags);
    const others = status.members.map(({ httpAddress }) => withProtocol(own, 'http', httpAddress));
    // Without a UUID an address cannot be checked, so a forwarded port gets no alternatives.
    const ports = status.members.flatMap(({ clientAddress, httpAddress }) => {
      return [clientAddress, httpAddress].map((address) => splitAddress(address).port);
    });
    const isDirect = ports.includes(splitAddress(addressOf(own)).port);
    const isUsable = status.clusterUuid !== undefined || isDirect;
    const urls = [own, ...others.filter(({ host }) => isUsable && host !== own.host)];
    return new ClusterCopies(status, urls, parseTimeoutMs(flags.timeout));
  }

  async keyspaces(): Promise<readonly ClusterKeyspace[]> {
    const response = await this.#request('GET', '/v1/keyspaces', async (stream) => json(stream));
    return (response as { readonly keyspaces: readonly ClusterKeyspace[] }).keyspaces;
  }

  /** Alters the keyspace `target`, or creates a keyspace if that is undefined. */
  async defineKeyspace(
    target: string | undefined,
    definition: object,
    isDryRun: boolean,
  ): Promise<ChangeResponse> {
    const body = Buffer.from(JSON.stringify(definition));
    const query = `?force=true&dryRun=${isDryRun}`;
    const path = `${target === undefined ? '/v1/keyspaces' : pathOf(target)}${query}`;
    const method = target === undefined ? 'POST' : 'PATCH';
    return (await this.#request(method, path, async (each) => json(each), body)) as ChangeResponse;
  }

  async definitions(): Promise<Definitions> {
    return (await this.#request('GET', DEFINITIONS, json)) as Definitions;
  }

  async restoreDefinitions(
    definitions: Definitions,
    existing: ExistingPolicy,
  ): Promise<DefinitionOutcomes> {
    const body = Buffer.from(JSON.stringify(definitions));
    const path = `${DEFINITIONS}?${new URLSearchParams({ existing })}`;
    return (await this.#request(
      'POST',
      path,
      async (response) => json(response),
      body,
    )) as DefinitionOutcomes;
  }

  digests(keyspace: string): Promise<Digests> {
    return this.#request('GET', `${pathOf(keyspace)}/digests`, async (response) => {
      const time = String(response.headers['x-kvorum-time']);
      return { digests: await buffer(response), time };
    });
  }

  /**
   * Fetches one page of stored objects. `slots` is a list like `0-99,105`; `from` is the previous
   * page's `next`.
   */
  copies(keyspace: string, slots: string, from?: string): Promise<Page> {
    const query = new URLSearchParams({ slots, ...(from && { from }) });
    return this.#request('GET', `${pathOf(keyspace)}/copies?${query}`, async (response) => {
      const next = response.headers['x-kvorum-next'];
      return { parts: await buffer(response), next: next === undefined ? undefined : String(next) };
    });
  }

  /** Fetches one chunk of a large collection. */
  chunk(keyspace: string, cursor: Buffer): Promise<ChunkPage> {
    const path = `${pathOf(keyspace)}/chunks?from=${cursor.toString('base64url')}`;
    return this.#request('GET', path, async (response) => {
      const header = response.headers['x-kvorum-next'];
      const next = header === undefined ? undefined : Buffer.from(String(header), 'base64url');
      return { parts: await buffer(response), next };
    });
  }

  async isEmpty(keyspace: string): Promise<boolean> {
    let cursor: string | null = '';
    while (cursor !== null) {
      const query = new URLSearchParams({ count: '1', ...(cursor && { cursor }) });
      const path = `${pathOf(keyspace)}/keys?${query}`;
      const page = (await this.#request('GET', path, async (response) => json(response))) as {
        readonly keys: readonly unknown[];
        readonly next: string | null;
      };
      if (page.keys.length > 0) return false;
      cursor = page.next;
    }
    return true;
  }

  async restore(
    keyspace: string,
    options: { readonly extent: RestoreExtent; readonly time: string },
    parts: Buffer,
  ): Promise<RestoredKeys> {
    const path = `${pathOf(keyspace)}/copies?${new URLSearchParams(options)}`;
    const response = await this.#request('POST', path, async (stream) => json(stream), parts);
    return response as RestoredKeys;
  }

  /** Rejects with UNREACHABLE if the URL leads to another cluster. The user has named URL 0. */
  async #verify(index: number): Promise<void> {
    if (index === 0 || index === this.#verifiedIndex) return;
    const url = new URL('/v1/status', this.#urls[index]);
    const timeoutMs = this.#timeoutMs;
    await requireCluster(addressOf(url), this.clusterUuid, { timeoutMs, tls: await tlsFor(url) });
    if (this.clusterUuid === undefined) {
      const status = (await requestJson({ url, method: 'GET', timeoutMs })) as ClusterIdentity;
      if (status.clusterId !== this.clusterId) throw otherClusterError(addressOf(url));
    }
    this.#verifiedIndex = index;
  }

  /** Sends a request to one node after another until it succeeds. */
  async #request<T>(
    method: 'GET' | 'POST' | 'PATCH',
    path: string,
    read: (response: Awaited<ReturnType<typeof openResponse>>) => Promise<T>,
    body?: Buffer,
  ): Promise<T> {
    const endMs = performance.now() + RETRY_TIMEOUT_MS;
    for (;;) {
      const urlIndex = this.#urlIndex;
      const url = new URL(path, this.#urls[urlIndex]);
      const stream = body === undefined ? undefined : Readable.from([body]);
      try {
        await this.#verify(urlIndex);
        return await read(
          await openResponse({ url, method, timeoutMs: this.#timeoutMs, body: stream }),
        );
      } catch (error) {
        const isTransient =
          !(error instanceof KvorumError) || TRANSIENT_ERRORS.some((c) => hasCode(error, c));
        if (!isTransient || performance.now() > endMs) throw error;
        // Advances only once if several concurrent requests failed, so that they all retry on the
        // same node.
        if (this.#urlIndex === urlIndex) this.#urlIndex = (urlIndex + 1) % this.#urls.length;
        this.#verifiedIndex = 0;
        await sleep(PAUSE_MS);
      }
    }
  }
}

function pathOf(keyspace: string): string {
  return `/v1/keyspaces/${encodeURIComponent(keyspace)}`;
}
