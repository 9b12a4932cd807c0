// The store as the commands of a transaction or script see it. Reads and writes go to the program's
// keys, and everything else to the node. So the same handlers run inside and outside of programs.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { ProgramKeys } from '../../../commands/call.ts';
import {
  type ChangeLibraries,
  type GetRequest,
  type ListRequest,
  NO_FAST_PATH,
  type Store,
  type WriteRequest,
} from '../../../node/store.ts';

export class ProgramStore implements Store {
  readonly plain = NO_FAST_PATH;
  readonly #store: Store;
  readonly #keyspace: KeyspaceNumber;
  readonly #keys: ProgramKeys;

  constructor(store: Store, keyspace: KeyspaceNumber, keys: ProgramKeys) {
    this.#store = store;
    this.#keyspace = keyspace;
    this.#keys = keys;
  }

  get(request: GetRequest) {
    this.#checkKeyspace(request);
    return this.#keys.get(request.key);
  }

  write(request: WriteRequest) {
    this.#checkKeyspace(request);
    return this.#keys.write(request);
  }

  wallMs(): number {
    return this.#keys.wallMs();
  }

  #checkKeyspace({ keyspace }: GetRequest | WriteRequest): void {
    if (keyspace === this.#keyspace) return;
    const why = 'a transaction or script cannot use a key of another database';
    throw new KvorumError('BAD_OPTION', why, 'Send this command separately.');
  }

  get programs(): never {
    throw new Error('programs cannot be nested');
  }

  get keyspaces() {
    return this.#store.keyspaces;
  }

  get libraries() {
    return this.#store.libraries;
  }

  get limits() {
    return this.#store.limits;
  }

  get servers() {
    return this.#store.servers;
  }

  get gate() {
    return this.#store.gate;
  }

  get partitioning() {
    return this.#store.partitioning;
  }

  get cluster() {
    return this.#store.cluster;
  }

  changeLibraries(change: ChangeLibraries) {
    return this.#store.changeLibraries(change);
  }

  listKeys(request: ListRequest) {
    return this.#store.listKeys(request);
  }

  countKeys(keyspace: KeyspaceNumber) {
    return this.#store.countKeys(keyspace);
  }

  flush(keyspace: KeyspaceNumber) {
    return this.#store.flush(keyspace);
  }

  keyFigures() {
    return this.#store.keyFigures();
  }

  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot) {
    return this.#store.countKeysInSlot(keyspace, slot);
  }

  explain(keyspace: KeyspaceNumber, key: Buffer) {
    return this.#store.explain(keyspace, key);
  }
}
