// Arranges key names in a tree of prefixes. A scan returns keys in slot order, so the tree is built
// from whatever has been scanned so far. It counts every key, but lists only a bounded number, so
// that a million keys fit into a browser tab.

import { compareNames } from './formatting.ts';

/** Maximum number of keys, and of folders, that one folder lists. */
const ENTRIES_PER_FOLDER_MAX = 10_000;
/** Beyond this total only the top level gets new entries. */
const ENTRIES_MAX = 200_000;
const DEPTH_MAX = 8;

interface Named {
  readonly key: string;
  readonly encoding: 'utf8' | 'base64';
}

export class Folder<Key extends Named> {
  /** The text with which all keys of the folder begin, including the last separator. */
  readonly prefix: string;
  /** Number of keys in this folder and below it. */
  count = 0;
  /** Number of keys that are counted here, but are in none of the folder's entries. */
  unlisted = 0;
  readonly folders = new Map<string, Folder<Key>>();
  readonly keys: Key[] = [];
  #sorted: readonly (Folder<Key> | Key)[] | undefined;

  constructor(prefix: string) {
    this.prefix = prefix;
  }

  /** Returns the folders, then the keys, in natural order. A folder of one key is that key. */
  entries(): readonly (Folder<Key> | Key)[] {
    if (this.#sorted !== undefined) return this.#sorted;
    const folders: Folder<Key>[] = [];
    const keys = [...this.keys];
    for (const folder of this.folders.values()) {
      const only = folder.count === 1 ? folder.#firstKey() : undefined;
      if (only === undefined) folders.push(folder);
      else keys.push(only);
    }
    folders.sort((x, y) => compareNames(x.prefix, y.prefix));
    keys.sort((x, y) => compareNames(x.key, y.key));
    this.#sorted = [...folders, ...keys];
    return this.#sorted;
  }

  changeCount(by: number): void {
    this.count += by;
    this.#sorted = undefined;
  }

  #firstKey(): Key | undefined {
    const [folder] = this.folders.values();
    return this.keys[0] ?? (folder === undefined ? undefined : folder.#firstKey());
  }
}

export class KeyTree<Key extends Named> {
  readonly root = new Folder<Key>('');
  readonly #separator: string | undefined;
  #entries = 0;

  /** Without a separator, all keys are at the top level. */
  constructor(separator: string | undefined) {
    this.#separator = separator;
  }

  add(name: Key): void {
    let folder = this.root;
    for (const prefix of this.#prefixesOf(name)) {
      folder.changeCount(1);
      let next = folder.folders.get(prefix);
      if (next === undefined) {
        if (!this.#admit(folder, folder.folders.size)) return;
        next = new Folder(prefix);
        folder.folders.set(prefix, next);
      }
      folder = next;
    }
    folder.changeCount(1);
    if (this.#admit(folder, folder.keys.length)) folder.keys.push(name);
  }

  /** Returns whether the key is listed. */
  has(name: Key): boolean {
    return (
      this.#pathOf(name)
        .at(-1)
        ?.keys.some((each) => isSame(each, name)) ?? false
    );
  }

  /** Removes a key if it is listed. */
  remove(name: Key): void {
    const path = this.#pathOf(name);
    const { keys = [] } = path.at(-1) ?? {};
    const index = keys.findIndex((each) => isSame(each, name));
    if (index < 0) return;
    keys.splice(index, 1);
    for (const [depth, folder] of path.entries()) {
      folder.changeCount(-1);
      if (folder.count === 0) path[depth - 1]?.folders.delete(folder.prefix);
    }
  }

  #admit(folder: Folder<Key>, siblings: number): boolean {
    const isFull = folder !== this.root && this.#entries >= ENTRIES_MAX;
    const hasRoom = !isFull && siblings < ENTRIES_PER_FOLDER_MAX;
    if (hasRoom) this.#entries += 1;
    else folder.unlisted += 1;
    return hasRoom;
  }

  #pathOf(name: Key): Folder<Key>[] {
    const path = [this.root];
    for (const prefix of this.#prefixesOf(name)) {
      const next = path.at(-1)?.folders.get(prefix);
      if (next === undefined) return [];
      path.push(next);
    }
    return path;
  }

  #prefixesOf({ key, encoding }: Key): string[] {
    const separator = this.#separator;
    const prefixes: string[] = [];
    if (separator === undefined || encoding !== 'utf8') return prefixes;
    for (let end = key.indexOf(separator); end >= 0 && prefixes.length < DEPTH_MAX;) {
      prefixes.push(key.slice(0, end + separator.length));
      end = key.indexOf(separator, end + separator.length);
    }
    return prefixes;
  }
}

function isSame(x: Named, y: Named): boolean {
  return x.key === y.key && x.encoding === y.encoding;
}
