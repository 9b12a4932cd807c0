// The records that a large node holds from the beginning. Unlike workloads/records.ts, this needs
// only one byte for each key, because a record has only two versions: the loaded one, and the one
// that every later write stores.

import { command, expectOk, type Request, wrongReply } from '../load/request.ts';
import { makeValue, parseVersion } from '../workloads/values.ts';

const LOADED_VERSION = 1;
const WRITTEN_VERSION = 2;
/** With a fixed width, the order of the keys is that of their ids. */
const ID_DIGITS = 10;

const UNWRITTEN = 0;
const SENT = 1;
const ACKNOWLEDGED = 2;

export class StoredRecords {
  readonly count: number;
  readonly valueBytes: number;
  readonly #states: Uint8Array;

  constructor({ count, valueBytes }: { readonly count: number; readonly valueBytes: number }) {
    this.count = count;
    this.valueBytes = valueBytes;
    this.#states = new Uint8Array(count);
  }

  keyOf(id: number): string {
    return `user${String(id).padStart(ID_DIGITS, '0')}`;
  }

  loadedValueOf(id: number): string {
    return makeValue(id, LOADED_VERSION, this.valueBytes);
  }

  write(id: number): Request {
    if (this.#states[id] === UNWRITTEN) this.#states[id] = SENT;
    return {
      text: command('SET', this.keyOf(id), makeValue(id, WRITTEN_VERSION, this.valueBytes)),
      isWrite: true,
      verify: (reply) => {
        expectOk(reply);
        this.#states[id] = ACKNOWLEDGED;
        return undefined;
      },
    };
  }

  read(id: number): Request {
    const key = this.keyOf(id);
    const oldest = this.#states[id] === ACKNOWLEDGED ? WRITTEN_VERSION : LOADED_VERSION;
    return {
      text: command('GET', key),
      isWrite: false,
      verify: (reply) => {
        const version = parseVersion(reply, id, this.valueBytes) ?? -1;
        const newest = this.#states[id] === UNWRITTEN ? LOADED_VERSION : WRITTEN_VERSION;
        if (version >= oldest && version <= newest) return undefined;
        throw wrongReply(`GET ${key}`, reply, `a version from ${oldest} to ${newest}`);
      },
    };
  }
}
