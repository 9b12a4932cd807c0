// Measures the memory that a script can still reach, and clears the dead entries of weak tables.

import type { Frame } from './functions.ts';
import { Closure, type Coroutine, NativeFunction } from './functions.ts';
import { OBJECT_BYTES, spend } from './meter.ts';
import { state } from './run-state.ts';
import { LuaTable } from './table.ts';
import { allResults, Box, type LuaValue, NULL } from './values.ts';

type HeapObject = LuaTable | Closure | NativeFunction | Coroutine;

/**
 * Minimum length at which equal strings are counted only once. Shorter strings are counted once for
 * each reference.
 */
const SHARED_LENGTH_MIN = 64;
const FINGERPRINT_SAMPLES = 24;

let lastMark = 0;

export function measureHeap(): number {
  return new Traversal().run();
}

class Traversal {
  readonly #mark = ++lastMark;
  readonly #pending: HeapObject[] = [];
  readonly #weakTables: LuaTable[] = [];
  readonly #tablesWithRemovedKeys: LuaTable[] = [];
  /** The last long string that was seen with each fingerprint. */
  readonly #strings = new Map<number, string>();
  #bytes = 0;

  run(): number {
    this.#visitFrames(state.frame);
    this.#visit(state.coroutine);
    this.#visit(state.globals);
    for (let next = this.#pending.pop(); next !== undefined; next = this.#pending.pop()) {
      this.#visitObject(next);
    }
    const isDead = (value: LuaValue) => isHeapObject(value) && value.mark !== this.#mark;
    for (const table of this.#weakTables) this.#clearDeadEntries(table, isDead);
    for (const table of this.#tablesWithRemovedKeys) table.releaseRemovedKeys(isDead);
    return this.#bytes;
  }

  /** Returns the value, or an equal string that has been counted already. */
  #visit(value: LuaValue): LuaValue {
    spend(10);
    if (typeof value === 'string') return this.#visitString(value);
    if (isHeapObject(value) && value.mark !== this.#mark) {
      value.mark = this.#mark;
      this.#pending.push(value);
    }
    return value;
  }

  /**
   * Counts a string and returns its canonical copy. JavaScript cannot tell whether two equal
   * strings share their memory, so the caller stores the result to make them share it. Reading a
   * character also flattens a chain of concatenations.
   */
  #visitString(text: string): string {
    const { length } = text;
    let fingerprint = length + text.charCodeAt(length - 1);
    if (length >= SHARED_LENGTH_MIN) {
      for (let sample = 0; sample < FINGERPRINT_SAMPLES; sample++) {
        const at = Math.floor((sample * length) / FINGERPRINT_SAMPLES);
        fingerprint = (fingerprint * 31 + text.charCodeAt(at)) & 0x3fff_ffff;
      }
      spend(200 + (length >>> 6));
      const known = this.#strings.get(fingerprint);
      if (known === text) return known;
      this.#strings.set(fingerprint, text);
    }
    if (!Number.isNaN(fingerprint)) this.#bytes += OBJECT_BYTES.string + length;
    return text;
  }

  #visitList(list: readonly (LuaValue | Box)[]): void {
    for (let at = 0; at < list.length; at++) {
      const item = list[at];
      if (item instanceof Box) item.value = this.#visit(item.value);
      else if (typeof item === 'string') (list as LuaValue[])[at] = this.#visit(item);
      else this.#visit(item);
    }
  }

  #visitFrames(top: Frame | undefined): void {
    for (let frame = top; frame !== undefined; frame = frame.caller) {
      const results = allResults(frame.results);
      const count = frame.slots.length + frame.varargs.length + results.length;
      this.#bytes += OBJECT_BYTES.frame + OBJECT_BYTES.arrayItem * count + frame.heldBytes;
      this.#visit(frame.closure);
      this.#visitList(frame.slots);
      this.#visitList(frame.varargs);
      this.#visitList(results);
    }
  }

  #visitObject(object: HeapObject): void {
    spend(50);
    if (object instanceof LuaTable) {
      this.#visitTable(object);
      return;
    }
    this.#bytes += OBJECT_BYTES.function;
    if (object instanceof NativeFunction) this.#visitList(object.retained);
    else if (object instanceof Closure) {
      const { chunk } = object.prototype;
      if (chunk.mark !== this.#mark) this.#bytes += chunk.bytes;
      chunk.mark = this.#mark;
      this.#bytes += OBJECT_BYTES.upvalue * object.upvalues.length;
      this.#visitList(object.upvalues);
    } else {
      this.#visit(object.body);
      this.#visitFrames(object.frame);
      this.#visitFrames(object.resumer);
    }
  }

  #visitTable(table: LuaTable): void {
    const { array, entries, metatable } = table;
    this.#bytes += OBJECT_BYTES.table + OBJECT_BYTES.arrayItem * array.length;
    this.#bytes += (OBJECT_BYTES.hashEntry * entries.length) / 2;
    this.#visit(metatable);
    const mode = metatable?.get('__mode');
    const hasWeakKeys = typeof mode === 'string' && mode.slice(0, 16).includes('k');
    const hasWeakValues = typeof mode === 'string' && mode.slice(0, 16).includes('v');
    if (hasWeakKeys || hasWeakValues) this.#weakTables.push(table);
    if (!hasWeakValues) this.#visitList(array);
    else this.#visitStringsIn(array);
    let hasRemovedObjects = false;
    for (let at = 0; at < entries.length; at += 2) {
      const key = entries[at];
      const value = entries[at + 1];
      spend(4);
      if (value === undefined) {
        // A removed key stays in its table until the next insertions.
        if (typeof key === 'string') this.#visit(key);
        else if (isHeapObject(key)) hasRemovedObjects = true;
        continue;
      }
      if (typeof key === 'string' || !hasWeakKeys) entries[at] = this.#visit(key);
      if (typeof value === 'string' || !hasWeakValues) entries[at + 1] = this.#visit(value);
    }
    if (hasRemovedObjects) this.#tablesWithRemovedKeys.push(table);
  }

  #visitStringsIn(list: LuaValue[]): void {
    spend(2 * list.length);
    for (let at = 0; at < list.length; at++) {
      if (typeof list[at] === 'string') list[at] = this.#visit(list[at]);
    }
  }

  #clearDeadEntries(table: LuaTable, isDead: (value: LuaValue) => boolean): void {
    for (let at = table.nextCursor(0); at !== 0; at = table.nextCursor(at)) {
      spend(20);
      const key = table.keyAt(at);
      if (isDead(key) || isDead(table.valueAt(at))) table.set(key, undefined);
    }
    table.releaseRemovedKeys(isDead);
  }
}

function isHeapObject(value: LuaValue): value is HeapObject {
  return typeof value === 'object' && value !== NULL;
}
