// Decides which keyspaces an importer may take over. It deletes the keys that the source lacks, so
// a keyspace must be empty or an unfinished copy. A cutover removes the fences, so an importer that
// is started again afterwards cannot overwrite live data. No flag overrides that, because a
// supervisor would repeat the flag too.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, hasCode, KvorumError } from '../../../../base/errors.ts';
import { parseRedisSize } from '../../../../dynamo/protocol/size-limit.ts';
import type { ReportResponse } from '../../../../server/api/keyspaces.ts';
import { scanPages } from '../../../client/scan-pages.ts';
import type { ListedKeyspace } from '../../listed-keyspaces.ts';
import type { SlotRange } from '../live/source-cluster.ts';
import { infoField } from '../live/source-servers.ts';
import { type Fence, type FencedTarget, isOwnKey, readFence } from './fenced-target.ts';
import { ALL_SLOTS } from './source-primaries.ts';

/** How often an importer commits to each of its keyspaces, at least. */
export const HEARTBEAT_MS = 500;
/** An importer that was only slow is stopped by the fence, so safety does not depend on this. */
const TAKEOVER_MS = 6 * HEARTBEAT_MS;

export interface ClaimOptions {
  readonly sourceName: string;
  /** The only database to follow; undefined if each goes to the keyspace with its number. */
  readonly database: string | undefined;
  /** The keyspace for that database, or else keyspace 0. A cutover is requested there. */
  readonly home: string;
  /** Whether the unfinished copy of another source may be replaced. */
  readonly isMirror: boolean;
  /** The definitions of the keyspaces when the importer started. */
  readonly definitions: readonly ReportResponse[];
}

export class KeyspaceClaims {
  /** The libraries that earlier importers have loaded. */
  readonly libraries = new Set<string>();
  readonly #target: FencedTarget;
  readonly #options: ClaimOptions;

  constructor(target: FencedTarget, options: ClaimOptions) {
    this.#target = target;
    this.#options = options;
  }

  /** Whether the operator allows the importer to replace what it has not written. */
  get isMirror(): boolean {
    return this.#options.isMirror;
  }

  /** Returns undefined for a database that is not followed. */
  keyspaceOf(database: string): string | undefined {
    const { database: only, home } = this.#options;
    if (only === undefined) return database;
    return database === only ? home : undefined;
  }

  isActiveActive(keyspace: string): boolean {
    return this.#findDefinition(keyspace)?.isActiveActive === true;
  }

  #findDefinition(keyspace: string): ReportResponse | undefined {
    return this.#options.definitions.find(({ name, number }) => {
      return keyspace === name || keyspace === String(number);
    });
  }

  /**
   * Claims the home keyspace, and the keyspaces that an earlier importer of the source has left.
   */
  async claimFirst(listed: readonly ListedKeyspace[]): Promise<void> {
    const { database, home, sourceName, isMirror } = this.#options;
    const { source: earlier } = await this.#readFence(home);
    const sources = isMirror ? [sourceName, earlier] : [sourceName];
    const keyspaces = new Set([home]);
    for (const { number, keys } of database === undefined ? listed : []) {
      const { source }: Fence = keys > 0 ? await this.#readFence(String(number)) : {};
      if (source !== undefined && sources.includes(source)) keyspaces.add(String(number));
    }
    await this.claim([...keyspaces]);
  }

  /** Claims the keyspaces if all of them can be claimed. Rejects with BAD_OPTION otherwise. */
  async claim(keyspaces: readonly string[]): Promise<void> {
    const wanted = keyspaces.filter((keyspace) => !this.#target.has(keyspace));
    const fences = await Promise.all(wanted.map((keyspace) => this.#inspect(keyspace)));
    for (const [index, fence] of fences.entries()) {
      await this.#target.claim(wanted[index] as string, fence, this.#options.sourceName);
      for (const name of fence.libraries?.match(/\w+/g) ?? []) this.libraries.add(name);
    }
  }

  async #inspect(keyspace: string): Promise<Fence> {
    const { sourceName, isMirror } = this.#options;
    const fence = await this.#readFence(keyspace);
    await this.#refuseOwnDeletions(keyspace);
    for (let waitedMs = 0; fence.commit && waitedMs < TAKEOVER_MS; waitedMs += HEARTBEAT_MS) {
      await sleep(HEARTBEAT_MS);
      if ((await this.#readFence(keyspace)).commit === fence.commit) continue;
      const fix = 'Stop that import first, or choose another keyspace.';
      throw badOption(`another import is following ${fence.source} into keyspace ${keyspace}`, fix);
    }
    if (fence.source === sourceName || !(await hasKeys(this.#target, keyspace))) return fence;
    if (fence.source === undefined) {
      throw badOption(
        `keyspace ${keyspace} has keys that may be live data, which following ${sourceName} ` +
          'would overwrite or delete',
        'After a cutover, do not start the importer again. To discard these keys, run FLUSHDB in ' +
          'that keyspace of the cluster first. To keep them, name a database in the URL and an ' +
          'empty --keyspace.',
      );
    }
    if (isMirror) return fence;
    throw badOption(
      `keyspace ${keyspace} has an unfinished copy of ${fence.source}`,
      `Add --mirror to replace it with a copy of ${sourceName}.`,
    );
  }

  async #readFence(keyspace: string): Promise<Fence> {
    const { clients } = this.#target;
    try {
      await this.#target.retry(() => clients.open(keyspace));
    } catch (error) {
      if (!hasCode(error, 'NO_SUCH_KEYSPACE')) throw error;
      const fix = `Run kvorum keyspace create NAME --number ${keyspace}, and start again.`;
      throw new KvorumError(error.code, `database ${keyspace} of the source has no keyspace`, fix);
    }
    return await this.#target.retry(() => readFence(clients, keyspace));
  }

  /** A later command of the source would miss a key that the cluster has removed by itself. */
  async #refuseOwnDeletions(keyspace: string): Promise<void> {
    const definition = this.#findDefinition(keyspace);
    if (definition === undefined) {
      throw badOption(
        `keyspace ${keyspace} was created after this import began`,
        'Start it again.',
      );
    }
    const { name, number, options, ttlMs, isLinearizable } = definition;
    const refuse = (what: string, command: string) => {
      const message = `keyspace ${name} ${what}, so it would lose keys that the source still has`;
      return badOption(message, `Turn that off until the cutover: kvorum ${command}`);
    };
    if (ttlMs !== 0) throw refuse('has a default expiry', `keyspace alter ${name} --ttl never`);
    if (evicts(options.maxmemory, options['maxmemory-policy'])) {
      throw refuse('evicts keys', `keyspace alter ${name} --maxmemory-policy noeviction`);
    }
    const isDatabase = number <= 1 || name === String(number);
    if (!isDatabase || isLinearizable || options.maxmemory !== undefined) return;
    const info = String(await this.#target.read(keyspace, ['INFO', 'memory']));
    if (evicts(infoField(info, 'maxmemory'), infoField(info, 'maxmemory_policy'))) {
      throw refuse('evicts keys', 'settings set maxmemory-policy noeviction');
    }
  }
}

function evicts(limit: unknown, policy: unknown): boolean {
  return parseRedisSize(String(limit ?? 0)) !== 0 && policy !== 'noeviction';
}

/** Yields the keys of some slots in pages, without the importer's own keys. */
export async function* scanKeys(
  target: FencedTarget,
  keyspace: string,
  slots: readonly SlotRange[],
): AsyncGenerator<Buffer[], void> {
  for (const range of slots) {
    const request = (cursor: string) =>
      target.read(keyspace, ['KV.SCAN', cursor, 'SLOTS', ...range]);
    for await (const keys of scanPages(request)) yield keys.filter((key) => !isOwnKey(key));
  }
}

export async function hasKeys(target: FencedTarget, keyspace: string): Promise<boolean> {
  for await (const keys of scanKeys(target, keyspace, ALL_SLOTS)) if (keys.length > 0) return true;
  return false;
}
