// Checks and admits the requests that concern all keys of a keyspace: listings, counts and flushes.
// store.ts describes them, and keyspace/ does the work.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import { refuseDropped } from '../../dynamo/protocol/keyspace.ts';
import type { SendRequest } from '../../dynamo/protocol/peers.ts';
import type { GetRequest, KeyPage, ListRequest } from '../../dynamo/protocol/request.ts';
import type { Issuer } from '../../dynamo/protocol/write-guard.ts';
import type { Coordinator } from '../../dynamo/replication/coordinator/coordinator.ts';
import type { LogContext } from '../../log/leader/log/log-context.ts';
import { flushKeyspace } from '../keyspace/flush/flush-keyspace.ts';
import { countKeys } from '../keyspace/listing/key-counts.ts';
import { listKeys } from '../keyspace/listing/key-listing.ts';
import { pickKey } from '../keyspace/listing/random-key.ts';
import type { ClusterMap } from './cluster-map.ts';

export interface KeyspaceRequestsDependencies {
  readonly map: ClusterMap;
  readonly coordinator: Coordinator;
  readonly sendRequest: SendRequest;
}

export class KeyspaceRequests {
  readonly #context: LogContext;
  readonly #map: ClusterMap;
  readonly #coordinator: Coordinator;
  readonly #sendRequest: SendRequest;

  constructor(context: LogContext, dependencies: KeyspaceRequestsDependencies) {
    this.#context = context;
    this.#map = dependencies.map;
    this.#coordinator = dependencies.coordinator;
    this.#sendRequest = dependencies.sendRequest;
  }

  async listKeys(request: ListRequest): Promise<KeyPage> {
    refuseDropped(this.#map.keyspace(request.keyspace));
    return this.#context.admission.run('scan', 0, () =>
      listKeys(this.#context, request, (each) => this.#keyExists(each)),
    );
  }

  async pickKey(keyspace: KeyspaceNumber, slots: SlotSet): Promise<Buffer | undefined> {
    refuseDropped(this.#map.keyspace(keyspace));
    return this.#context.admission.run('scan', 0, () => pickKey(this.#context, keyspace, slots));
  }

  async countKeys(keyspace: KeyspaceNumber): Promise<number> {
    refuseDropped(this.#map.keyspace(keyspace));
    return this.#context.admission.run('scan', 0, () => countKeys(this.#context, keyspace));
  }

  async flush(keyspace: KeyspaceNumber, issuer: Issuer): Promise<boolean> {
    refuseDropped(this.#map.keyspace(keyspace));
    // A linearizable keyspace is deleted key by key, because nodes would not all flush it at the
    // same instant.
    if (this.#map.keyspace(keyspace).isLinearizable) return false;
    const { admission, replica } = this.#context;
    // A flush knows no cutoff, and would remove the newer values too. So each step is judged.
    return await this.#flushOnAll(keyspace, async (member, request) => {
      while (replica.guard.whenResumed(issuer) !== undefined) await admission.resumption;
      if (replica.guard.judgeBlind(issuer) === 'run')
        return await this.#sendRequest(member, request);
      return { kind: 'lost', wasSent: false };
    });
  }

  /** Flushes a dropped keyspace. No further request is sent once `isWanted` returns false. */
  flushDropped(keyspace: KeyspaceNumber, isWanted: () => boolean): Promise<boolean> {
    return this.#flushOnAll(keyspace, async (member, request) => {
      if (isWanted()) return await this.#sendRequest(member, request);
      return { kind: 'lost', wasSent: false };
    });
  }

  async #flushOnAll(keyspace: KeyspaceNumber, sendRequest: SendRequest): Promise<boolean> {
    const map = this.#map;
    if (!map.areAllAlive()) return false;
    return await flushKeyspace(sendRequest, map.present, keyspace, map.formerWrites());
  }

  /** Whether the key exists. Also true if that cannot be determined. */
  async #keyExists(request: GetRequest) {
    const outcome = await this.#coordinator.get(request);
    return outcome.kind === 'no-answer' ? outcome : outcome.kind === 'found';
  }
}
