import { deepEqual, equal, rejects } from 'node:assert/strict';
import type { LookupAddress } from 'node:dns';
import { test } from 'node:test';
import { promisify } from 'node:util';
import type { LogFields } from '../host.ts';
import { silentLog } from '../node-log.ts';
import { PeerNames } from './peer-names.ts';

const FIRST = [{ address: '192.0.2.1', family: 4 }];
const SECOND = [{ address: '192.0.2.2', family: 4 }];

/** A fake DNS resolver whose responses the test controls. */
class NameService {
  readonly logged: [event: string, fields: LogFields | undefined][] = [];
  lookups = 0;
  answer: () => Promise<readonly LookupAddress[]> = async () => FIRST;
  readonly #names: PeerNames;

  constructor() {
    const say = (...line: (typeof this.logged)[0]) => this.logged.push(line);
    this.#names = new PeerNames({ ...silentLog, info: say, warn: say }, () => {
      this.lookups += 1;
      return this.answer();
    });
  }

  /** Resolves a name as net.connect() does. */
  addressesOf(name: string): Promise<unknown> {
    return promisify(this.#names.lookup)(name, { all: true });
  }
}

const missing = async () => {
  throw Object.assign(new Error('getaddrinfo ENOTFOUND'), { code: 'ENOTFOUND' });
};

test('a name is resolved again for every connection', async () => {
  const service = new NameService();
  deepEqual(await service.addressesOf('n2'), FIRST);
  service.answer = async () => SECOND;
  deepEqual(await service.addressesOf('n2'), SECOND);
  deepEqual(service.logged, []);
});

test('a failed lookup is logged once, and so is the later success', async () => {
  const service = new NameService();
  service.answer = missing;
  for (let attempt = 0; attempt < 3; attempt++) {
    await rejects(service.addressesOf('n2'), { code: 'ENOTFOUND' });
  }
  service.answer = async () => FIRST;
  deepEqual(await service.addressesOf('n2'), FIRST);
  deepEqual(service.logged, [
    ['peer-name-not-found', { name: 'n2', why: 'ENOTFOUND', goesOnWith: undefined }],
    ['peer-name-found', { name: 'n2' }],
  ]);
});

test('while DNS is down, the last addresses are used and only one lookup runs', async () => {
  const service = new NameService();
  await service.addressesOf('n2');
  service.answer = missing;
  deepEqual(await service.addressesOf('n2'), FIRST);
  equal(service.logged[0]?.[1]?.goesOnWith, '192.0.2.1');
  const lookups = service.lookups;
  service.answer = () => new Promise(() => undefined);
  const awake = setInterval(() => undefined, 1_000);
  const found = await Promise.all(['n2', 'n2', 'n2'].map((name) => service.addressesOf(name)));
  clearInterval(awake);
  deepEqual(found, [FIRST, FIRST, FIRST]);
  equal(service.lookups, lookups + 1);
});
