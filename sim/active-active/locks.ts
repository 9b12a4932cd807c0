// Locks in an active-active keyspace, and their oracle. Clients in all data centers take them with
// SET NX, extend them, and release them with a script or a bare DEL. No lock expires, so each grant
// but the first needs a release that has found a lock. A release without a reply excuses any later
// grant, so the clients soon go on to a new key.

import type { SimRandom } from '../world/sim-random.ts';
import type { Connection } from './connection.ts';
import { describeRequest, type ReportViolation, type Request } from './history.ts';
import { createOperation, LONG_TTL_MS } from './key-commands.ts';

const RELEASE =
  "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
const STEPS_PER_KEY = 8;

interface Lock {
  readonly key: string;
  /** The requests that have or may have taken the lock, by their tokens. */
  readonly grants: Map<string, Request>;
  /** The requests that have or may have released it. */
  readonly releases: Request[];
}

export class Locks {
  readonly #random: SimRandom;
  readonly #report: ReportViolation;
  readonly #locks: Lock[] = [];
  #stepCount = 0;

  constructor(random: SimRandom, report: ReportViolation) {
    this.#random = random;
    this.#report = report;
  }

  get keys(): string[] {
    return this.#locks.map(({ key }) => key);
  }

  get grantCount(): number {
    return this.#locks.flatMap(listAcknowledgedGrants).length;
  }

  async step(connection: Connection): Promise<void> {
    if (this.#stepCount++ % STEPS_PER_KEY === 0) {
      this.#locks.push({ key: `lock:${this.#locks.length}`, grants: new Map(), releases: [] });
    }
    const { grants, key, releases } = this.#locks.at(-1) as Lock;
    const token = `token-${this.#stepCount}`;
    const take = ['SET', key, token, 'NX', 'PX', LONG_TTL_MS];
    const extend = ['PEXPIRE', key, LONG_TTL_MS];
    const release = ['EVAL', RELEASE, 1, key, [...grants.keys()].at(-1) ?? token];
    const words = this.#random.pick([take, take, take, extend, release, ['DEL', key]]);
    const { reply, request } = await connection.send({
      ...createOperation(words),
      needsMajority: true,
    });
    if (request.outcome === 'refused' || reply === null || reply === 0) return;
    if (words === take) grants.set(token, request);
    else if (words !== extend) releases.push(request);
  }

  async releaseAll(connection: Connection): Promise<void> {
    for (const { key, releases } of this.#locks) {
      const { reply, request } = await connection.send(createOperation(['DEL', key]));
      if (reply !== 0) releases.push(request);
    }
  }

  /** Checks all grants, and the holders that remain. The replicas must have converged. */
  async check(connection: Connection): Promise<void> {
    for (const lock of this.#locks) {
      const { key, releases } = lock;
      const grants = listAcknowledgedGrants(lock);
      for (const [index, grant] of grants.entries()) {
        if (releases.filter(({ sentMs }) => sentMs < grant.endMs).length >= index) continue;
        const requests = grants.slice(0, index + 1).map(describeRequest);
        this.#report('two holders', `too few releases are between ${requests.join(' and ')}`);
      }
      const { reply } = await connection.send(createOperation(['GET', key]));
      const last = grants.at(-1);
      if (reply === null && last !== undefined && grants.length > releases.length) {
        this.#report('erased lock', `nothing has released ${describeRequest(last)}`);
      }
      const holder = lock.grants.get(String(reply));
      const successor = grants.find(({ sentMs }) => holder !== undefined && sentMs > holder.endMs);
      if (successor !== undefined) {
        this.#report('erased lock', `${reply} has replaced ${describeRequest(successor)}`);
      }
    }
  }
}

/** Returns the grants in the order of their replies. */
function listAcknowledgedGrants({ grants }: Lock): Request[] {
  return [...grants.values()].filter(({ outcome }) => outcome === 'ok');
}
