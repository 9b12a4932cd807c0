// The CLI's client for the backup routes of the HTTP API. Any node can serve them, so a failed
// request is retried on the next node. A backup thus survives the restart or loss of a node.

import type { IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ErrorCode, hasCode, KvorumError } from '../../../base/errors.ts';
import { splitAddress } from '../../../base/ids.ts';
import { UNNUMBERED_RELEASE } from '../../../base/release.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { RestoreSurvey } from '../../../cluster/keyspace/bulk-load/unfinished-restores.ts';
import type { RestoreCounts } from '../../../cluster/keyspace/restore/restore-counts.ts';
import type { RestoreExtent } from '../../../cluster/keyspace/restore/restorer.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ChangeResponse } from '../../../server/api/keyspaces.ts';
import type {
  RestoreSurveyResponse,
  UnfinishedRestoresResponse,
} from '../../../server/api/loads.ts';
import type {
  DefinitionOutcomes,
  Definitions,
  ExistingPolicy,
} from '../../../server/api/maintenance.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import type { KeyspaceOptions } from '../../config/keyspace-options.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';
import { otherClusterError, requireCluster } from '../cluster-check.ts';
import {
  fetchJson,
  type HttpFlags,
  keyspacePath,
  type Method,
  openResponse,
  queryOf,
  requestJson,
  resolveHttpUrl,
} from '../http-request.ts';
import { addressOf, tlsFor, withProtocol } from '../node-urls.ts';
import { ReusedConnections } from '../reused-connections.ts';
import { readBody } from './read-body.ts';

/** A keyspace as the HTTP API describes it. */
export interface ClusterKeyspace extends Omit<Keyspace, 'merge'> {
  readonly merge?: { readonly name: string; readonly limitMs: number } | undefined;
  /** This field and the next are absent in backups of earlier releases. */
  readonly options?: KeyspaceOptions | undefined;
  readonly definedBy?: 'configuration' | 'cluster' | undefined;
}

export interface Digests {
  /** The slot digests, 8 bytes per slot. */
  readonly digests: Buffer;
  /** The node's time when the digests were read, which a restore uses as its start time. */
  readonly time: string;
}

export interface ClusterRequest {
  readonly method: Method;
  readonly path: string;
  readonly body?: unknown;
  /** How long the request is retried before it fails. */
  readonly retryMs?: number | undefined;
  /** The least time that a node gets for its response, even if --timeout is shorter. */
  readonly timeoutMs?: number | undefined;
  /** Whether the request is a read in a long series, which shares a connection. */
  readonly reusesConnection?: boolean;
}

export type RestoreOptions = {
  readonly extent: RestoreExtent;
  readonly time: string;
  readonly match?: string | undefined;
  readonly dryRun?: boolean | undefined;
};

type KeyPage = { readonly keys: readonly unknown[]; readonly next: string | null };

const DEFAULT_RETRY_MS = 60_000;
const PAUSE_MS = 500;
/** Founders that have all started agree on their first topology well within this time. */
const FIRST_DECISION_MS = 5_000;
/** Number of keys that one request compares with a pattern. */
const SEARCHED_KEYS = 10_000;
const DEFINITIONS = '/v1/definitions';
const RESTORES = '/v1/restores';

/** Transient errors, after which a retry may succeed. */
export const TRANSIENT_ERRORS: readonly ErrorCode[] = [
  'CLOSED',
  'NO_ANSWER',
  'NOT_ENOUGH_REPLICAS',
  'OVERLOADED',
  'UNREACHABLE',
];

export class ClusterCopies {
  readonly clusterId: string;
  /** Undefined until the members have agreed on a UUID. */
  readonly clusterUuid: string | undefined;
  readonly #urls: readonly URL[];
  readonly #timeoutMs: number;
  readonly #connections: ReusedConnections;
  /** Index of the URL that requests currently go to. */
  #urlIndex = 0;
  /** Index of the URL that was verified last. A failure resets it, because addresses are reused. */
  #verifiedIndex = 0;

  private constructor(identity: StatusPage, urls: readonly URL[], timeoutMs: number) {
    this.clusterId = identity.clusterId;
    this.clusterUuid = identity.clusterUuid;
    this.#urls = urls;
    this.#timeoutMs = timeoutMs;
    this.#connections = new ReusedConnections(timeoutMs);
  }

  /** Discovers the cluster's members. Rejects like fetchJson(). */
  static async open(flags: HttpFlags): Promise<ClusterCopies> {
    const status = await fetchJson<StatusPage>(flags, '/v1/status');
    return ClusterCopies.#fromStatus(
      status,
      await resolveHttpUrl(flags),
      parseTimeoutMs(flags.timeout),
    );
  }

  /** Discovers the members again, through any member that is known. */
  async rediscover(): Promise<ClusterCopies> {
    const status = await this.#json<StatusPage>('GET', '/v1/status');
    const next = ClusterCopies.#fromStatus(status, this.#urls[0] as URL, this.#timeoutMs);
    const working = this.#urls[this.#urlIndex]?.host;
    next.#urlIndex = Math.max(
      0,
      next.#urls.findIndex(({ host }) => host === working),
    );
    return next;
  }

  static #fromStatus(status: StatusPage, own: URL, timeoutMs: number): ClusterCopies {
    const others = status.members.map(({ httpAddress }) => withProtocol(own, 'http', httpAddress));
    // Without a UUID an address cannot be checked, so a forwarded port gets no alternatives.
    const ports = status.members.flatMap(({ clientAddress, httpAddress }) => {
      return [clientAddress, httpAddress].map((address) => splitAddress(address).port);
    });
    const isOwnPort = ports.includes(splitAddress(addressOf(own)).port);
    const isUsable = status.clusterUuid !== undefined || isOwnPort;
    const urls = [own, ...others.filter(({ host }) => isUsable && host !== own.host)];
    return new ClusterCopies(status, urls, timeoutMs);
  }

  /** Returns the lowest release that all members have run. */
  async readRelease(): Promise<number> {
    // A new cluster records its release only with its first decision.
    for (const endMs = performance.now() + FIRST_DECISION_MS; ; await sleep(PAUSE_MS)) {
      const { release } = await this.#json<{ release: number }>('GET', '/v1/topology');
      if (release !== UNNUMBERED_RELEASE || performance.now() > endMs) return release;
    }
  }

  async keyspaces(): Promise<readonly ClusterKeyspace[]> {
    return (await this.#json<{ keyspaces: ClusterKeyspace[] }>('GET', '/v1/keyspaces')).keyspaces;
  }

  /** Alters the keyspace `target`, or creates a keyspace if that is undefined. */
  defineKeyspace(
    target: string | undefined,
    definition: object,
    isDryRun: boolean,
  ): Promise<ChangeResponse> {
    const query = `?force=true&dryRun=${isDryRun}`;
    if (target === undefined) return this.#json('POST', `/v1/keyspaces${query}`, definition);
    return this.#json('PATCH', `${keyspacePath(target)}${query}`, definition);
  }

  definitions(): Promise<Definitions> {
    return this.#json('GET', DEFINITIONS);
  }

  /** Includes endRestore(), because the restored users may refuse any later request. */
  restoreDefinitions(
    all: Definitions,
    existing: ExistingPolicy,
    endedKeyspaces: readonly string[],
  ): Promise<DefinitionOutcomes> {
    const endsRestore = endedKeyspaces.join(',') || undefined;
    return this.#json('POST', `${DEFINITIONS}${queryOf({ existing, endsRestore })}`, all);
  }

  /** Returns the sources by their keyspaces. */
  async unfinishedRestores(): Promise<Map<string, string>> {
    const { sources } = await this.#json<UnfinishedRestoresResponse>('GET', RESTORES);
    return new Map(Object.entries(sources));
  }

  /** Rejects like UnfinishedRestores.survey(). */
  async surveyRestore(keyspace: string): Promise<RestoreSurvey> {
    const path = `${RESTORES}/${encodeURIComponent(keyspace)}`;
    const { dated, doubtful, time } = await this.#json<RestoreSurveyResponse>('GET', path);
    const decode = (bits: string) => SlotSet.ofBits(Buffer.from(bits, 'base64'));
    return { time, dated: decode(dated), doubtful: decode(doubtful) };
  }

  async beginRestore(sources: ReadonlyMap<string, string>): Promise<void> {
    if (sources.size > 0) await this.#json('POST', RESTORES, Object.fromEntries(sources));
  }

  async endRestore(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    await this.#json('DELETE', `${RESTORES}${queryOf({ keyspaces: names.join(',') })}`);
  }

  digests(keyspace: string): Promise<Digests> {
    const path = `${keyspacePath(keyspace)}/digests`;
    return this.request({ method: 'GET', path }, async (response) => {
      const time = String(response.headers['x-kvorum-time']);
      return { digests: await readBody(response), time };
    });
  }

  /** Whether the keyspace has no key, or no key that matches the glob. */
  async isEmpty(keyspace: string, match?: string): Promise<boolean> {
    const count = String(match === undefined ? 1 : SEARCHED_KEYS);
    let cursor: string | null = '';
    while (cursor !== null) {
      const query = queryOf({ count, match, cursor: cursor || undefined });
      const path = `${keyspacePath(keyspace)}/keys${query}`;
      const page: KeyPage = await this.#json('GET', path);
      if (page.keys.length > 0) return false;
      cursor = page.next;
    }
    return true;
  }

  /** Restores a portion. */
  restore(keyspace: string, options: RestoreOptions, parts: Buffer): Promise<RestoreCounts> {
    return this.#json('POST', `${keyspacePath(keyspace)}/copies${queryOf(options)}`, parts);
  }

  /** Rejects with UNREACHABLE if the URL leads to another cluster. The user has named URL 0. */
  async #verify(index: number): Promise<void> {
    if (index === 0 || index === this.#verifiedIndex) return;
    const url = new URL('/v1/status', this.#urls[index]);
    const timeoutMs = this.#timeoutMs;
    await requireCluster(addressOf(url), this.clusterUuid, { timeoutMs, tls: await tlsFor(url) });
    if (this.clusterUuid === undefined) {
      const status = await requestJson<StatusPage>({ url, method: 'GET', timeoutMs });
      if (status.clusterId !== this.clusterId) throw otherClusterError(addressOf(url));
    }
    this.#verifiedIndex = index;
  }

  #json<Body>(method: Method, path: string, body?: unknown): Promise<Body> {
    return this.requestJson({ method, path, body });
  }

  requestJson<Body>(request: ClusterRequest): Promise<Body> {
    return this.request(request, json) as Promise<Body>;
  }

  /** Sends a request whose failure does no harm. Never rejects. */
  async tryRequest(request: ClusterRequest): Promise<void> {
    await this.requestJson({ retryMs: 0, ...request }).catch(() => undefined);
  }

  /** Sends a request to one node after another until it succeeds. */
  async request<T>(
    request: ClusterRequest,
    read: (response: IncomingMessage) => Promise<T>,
  ): Promise<T> {
    const { method, path, body, retryMs = DEFAULT_RETRY_MS, timeoutMs: leastMs = 0 } = request;
    const endMs = performance.now() + retryMs;
    const timeoutMs = Math.max(leastMs, this.#timeoutMs);
    // A node that has restarted has lost a snapshot, but the other nodes may still serve it.
    let lossesLeft = this.#urls.length;
    // The answer of a running node names the cause, which the port of a dead node does not.
    let shortage: unknown;
    for (;;) {
      const urlIndex = this.#urlIndex;
      const url = new URL(path, this.#urls[urlIndex]);
      try {
        await this.#verify(urlIndex);
        const agent = request.reusesConnection ? await this.#connections.agentFor(url) : undefined;
        return await read(await openResponse({ url, method, timeoutMs, body, agent }));
      } catch (error) {
        const isLost = hasCode(error, 'SNAPSHOT_LOST') && lossesLeft-- > 0;
        if (!isLost && !isTransient(error)) throw error;
        // Advances only once if several concurrent requests failed, so that they all retry on the
        // same node.
        if (this.#urlIndex === urlIndex) this.#urlIndex = (urlIndex + 1) % this.#urls.length;
        this.#verifiedIndex = 0;
        if (hasCode(error, 'NOT_ENOUGH_REPLICAS') || hasCode(error, 'NO_ANSWER')) shortage = error;
        if (performance.now() > endMs)
          throw hasCode(error, 'UNREACHABLE') ? (shortage ?? error) : error;
        if (!isLost) await sleep(PAUSE_MS);
      }
    }
  }
}

export function isTransient(error: unknown): boolean {
  return !(error instanceof KvorumError) || TRANSIENT_ERRORS.includes(error.code);
}
