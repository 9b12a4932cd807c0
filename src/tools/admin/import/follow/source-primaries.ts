// Finds the current primaries of a source: of a single server, behind Sentinel, or of a cluster.

import { badOption, hasCode, KvorumError } from '../../../../base/errors.ts';
import { type Address, joinAddress, SLOT_COUNT, splitAddress } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { unreachable } from '../../../client/open-socket.ts';
import { refuseOtherServers } from '../live/redis-source.ts';
import { readLayout, type SlotRange } from '../live/source-cluster.ts';
import { infoField, type SourceOptions, SourceServers } from '../live/source-servers.ts';
import type { SourceUrl } from '../live/source-url.ts';
import { isTransient, reshardingError } from './interruptions.ts';

export interface LiveSource extends SourceOptions {
  /** With sentinels, the host of the URL is the name under which they know the primary. */
  readonly url: SourceUrl;
  readonly sentinels: readonly SourceUrl[];
}

export interface Primary {
  readonly address: Address;
  /** The slots in ascending order. They identify a shard across failovers. */
  readonly slots: readonly SlotRange[];
  readonly replicationId: string | undefined;
  readonly offset: number;
  readonly redisVersion: string | undefined;
}

export const ALL_SLOTS: readonly SlotRange[] = [[0, SLOT_COUNT - 1]];
/** A server that hangs must not hide a failover for long. */
const TIMEOUT_MS_MAX = 5_000;
/** Earlier servers replicate scripts and relative expiries instead of their effects. */
const VERSION_MIN = 7;
const BUSY_SERVER = /: (BUSY|LOADING|CLUSTERDOWN|ERR max number of clients) /;

export function nameOfSource({ url, sentinels }: LiveSource): string {
  const server = sentinels.length > 0 ? splitAddress(url.address).host : url.address;
  return url.database === undefined ? server : `${server}/${url.database}`;
}

/** Returns the address in the URL, or the address that the first reachable sentinel reports. */
export async function resolveAddress(source: LiveSource): Promise<Address> {
  const { url, sentinels } = source;
  if (sentinels.length === 0) return url.address;
  const name = splitAddress(url.address).host;
  return await tryEach(sentinels, ({ address, login, isEncrypted }) => {
    const options = { ...source, login, tls: isEncrypted ? source.tls : undefined };
    return withServers(options, async (servers) => {
      const words = ['SENTINEL', 'GET-MASTER-ADDR-BY-NAME', name];
      const reply = await servers.require({ address, database: '0' }, ...words);
      if (Array.isArray(reply)) return joinAddress(String(reply[0]), Number(String(reply[1])));
      const fix = 'With --sentinel, the source is redis://NAME. SENTINEL MASTERS lists the names.';
      throw badOption(`the sentinel ${address} knows no primary named "${name}"`, fix);
    });
  });
}

export class SourcePrimaries {
  readonly #source: LiveSource;
  /** The primaries that were found last. They are asked if the address in the URL is down. */
  #known: readonly Address[] = [];

  constructor(source: LiveSource) {
    this.#source = source;
  }

  /** Returns the primaries in slot order. During a failover it rejects with a transient error. */
  async find(): Promise<readonly Primary[]> {
    const source = this.#source;
    const others = source.sentinels.length > 0 ? [] : this.#known;
    const seeds = new Set([await resolveAddress(source), ...others]);
    const primaries = await withServers(source, (servers) => {
      return tryEach(seeds, (seed) => findPrimaries(servers, seed));
    });
    this.#known = primaries.map(({ address }) => address);
    return primaries;
  }
}

async function findPrimaries(servers: SourceServers, seed: Address): Promise<Primary[]> {
  const info = await servers.readInfo(seed);
  refuseOtherServers(seed, info);
  const version = infoField(info, 'redis_version');
  if (Number.parseInt(version ?? '', 10) < VERSION_MIN) {
    const fix = 'Upgrade it, or stop the writers and import with --mirror instead of --follow.';
    throw badOption(`${seed} runs Redis ${version}, and following needs Redis ${VERSION_MIN}`, fix);
  }
  if (infoField(info, 'cluster_enabled') === '1') return await findShards(servers, seed);
  const host = infoField(info, 'master_host');
  const address = host ? joinAddress(host, Number(infoField(info, 'master_port'))) : seed;
  return [await describePrimary(servers, address, ALL_SLOTS)];
}

async function findShards(servers: SourceServers, seed: Address): Promise<Primary[]> {
  const { slotsByOwner, isCovered, isMigrating } = await readLayout(servers, seed);
  if (isMigrating) {
    // A layout also counts as migrating if this command is forbidden, which needs other advice.
    await servers.require({ address: seed, database: '0' }, 'CLUSTER', 'NODES');
    throw reshardingError('a slot is migrating');
  }
  const ranges = [...slotsByOwner.values()].flat();
  const owned = sumOf(ranges, ([first, last]) => last - first + 1);
  if (!isCovered || owned !== SLOT_COUNT) {
    throw unreachable(seed, 'its cluster does not have exactly one primary for each slot');
  }
  return await Promise.all(
    [...slotsByOwner].map(([address, slots]) => describePrimary(servers, address, slots)),
  );
}

async function describePrimary(
  servers: SourceServers,
  address: Address,
  slots: readonly SlotRange[],
): Promise<Primary> {
  const info = await servers.readInfo(address);
  if (infoField(info, 'role') !== 'master') throw unreachable(address, 'it is not a primary');
  const offset = Number(infoField(info, 'master_repl_offset'));
  return {
    address,
    slots,
    replicationId: infoField(info, 'master_replid'),
    offset,
    redisVersion: infoField(info, 'redis_version'),
  };
}

/** Uses new connections, because any server may have been restarted since the last search. */
async function withServers<Result>(
  options: SourceOptions,
  use: (servers: SourceServers) => Promise<Result>,
): Promise<Result> {
  const timeoutMs = Math.min(options.timeoutMs, TIMEOUT_MS_MAX);
  await using servers = new SourceServers({ ...options, timeoutMs });
  try {
    return await use(servers);
  } catch (error) {
    const isBusy = hasCode(error, 'BAD_OPTION') && BUSY_SERVER.test(error.message);
    throw isBusy ? new KvorumError('NO_ANSWER', error.message, error.fix) : error;
  }
}

/** Returns the first result. If all attempts fail, a permanent error takes precedence. */
async function tryEach<Item, Result>(
  items: Iterable<Item>,
  attempt: (item: Item) => Promise<Result>,
): Promise<Result> {
  const errors: unknown[] = [];
  for (const item of items) {
    try {
      return await attempt(item);
    } catch (error) {
      errors.push(error);
    }
  }
  throw errors.find((error) => !isTransient(error)) ?? errors[0];
}
