// Tests which pages the cache keeps.
// sim/tests/log/leader/pages/hot-collections.long.test.ts covers its use by a leader.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { contextUpTo, LOG } from '../../../dynamo/causality/position.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { HotPages, type NamedPage } from './hot-pages.ts';

const KIB = 1024;
const CACHE_BYTES = 512 * KIB;
const at = { keyspace: 0 as KeyspaceNumber, slot: 0 as Slot, key: Buffer.alloc(21) };

/** Returns a page of 1 KiB that is a view of a buffer of `bufferBytes`. */
function pageOf(position: number, bufferBytes = KIB, isTombstone = false): StoredObject {
  const value = Buffer.alloc(bufferBytes).subarray(0, KIB);
  const dot = { actor: LOG, counter: position };
  const siblings = [{ dot, time: 1, expiresAt: 0, isTombstone, value }];
  return { context: contextUpTo(position), siblings };
}

function openCache() {
  const state = { epoch: 1, flushed: 0, reportedBytes: 0 };
  const setUsage = (_: string, bytes: number) => void (state.reportedBytes = bytes);
  const cache = new HotPages({
    engine: { memory: { hotPagesBytesMax: CACHE_BYTES, setUsage } },
    view: state,
    watermarks: { keyspaceWatermarkOf: () => contextUpTo(state.flushed) },
  }).open();
  const names: string[] = [];
  const addressOf = (name: string, id: number): NamedPage => {
    if (!names.includes(name)) names.push(name);
    return { slot: at.slot, id, page: names.indexOf(name), name, at };
  };
  const pages = {
    get: (name: string, id = 1) => cache.get(addressOf(name, id))?.object,
    set: (name: string, object: StoredObject, id = 1) =>
      cache.set(addressOf(name, id), object, KIB),
  };
  /** Adds a page, and so many others that the page is in the old generation. */
  const addOld = (name: string) => {
    pages.set(name, pageOf(1));
    for (let page = 0; state.reportedBytes === 0; page++) pages.set(`${page}`, pageOf(1));
  };
  return { addOld, pages, state };
}

test('the cache bounds the buffers that it keeps alive, and keeps a page that is in use', () => {
  const { pages, state } = openCache();
  const [hot, bufferBytes] = [pageOf(1), 16 * KIB];
  const names = Array.from({ length: 200 }, (_, page) => `${page}`);
  pages.set('hot', hot);
  for (const name of names) {
    pages.set(name, pageOf(2, bufferBytes));
    equal(pages.get('hot'), hot);
  }
  ok(pages.get('199') !== undefined);
  equal(pages.get(`${199 - CACHE_BYTES / bufferBytes}`), undefined);
  equal(state.reportedBytes, CACHE_BYTES);
});

test('a freed or oversized page removes its earlier versions', () => {
  for (const last of [pageOf(3, KIB, true), pageOf(3, CACHE_BYTES)]) {
    const { addOld, pages } = openCache();
    addOld('page');
    pages.set('page', pageOf(2));
    pages.set('page', last);
    equal(pages.get('page'), undefined);
  }
});

test('a new epoch empties both generations', () => {
  const { addOld, pages, state } = openCache();
  addOld('old');
  pages.set('young', pageOf(2));
  state.epoch += 1;
  for (const name of ['old', 'young']) equal(pages.get(name), undefined);
});

test('a flush hides the pages below its watermark', () => {
  const { pages, state } = openCache();
  const later = pageOf(6);
  pages.set('earlier', pageOf(5));
  pages.set('later', later);
  state.flushed = 5;
  equal(pages.get('earlier'), undefined);
  equal(pages.get('later'), later);
});

test('a page with the same hash neither stands for another page nor revives an old version', () => {
  const { addOld, pages } = openCache();
  const collidingId = 2 ** 32 + 1;
  addOld('page');
  equal(pages.get('page', collidingId), undefined);
  pages.set('page', pageOf(2), collidingId);
  pages.set('page', pageOf(3));
  pages.set('page', pageOf(4, KIB, true), collidingId);
  equal(pages.get('page'), undefined);
});
