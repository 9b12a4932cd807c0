// Scans a keyspace for the key browser. The server matches the pattern; the browser only arranges
// the names that it receives.

import { useEffect, useMemo, useReducer } from 'preact/hooks';
import { type KeyName, listKeys, scannedShare } from '../api/key-access.ts';
import { KeyTree } from '../text/key-tree.ts';
import { patternOfSearch } from '../text/value-text.ts';

/** Number of matching keys after which a scan pauses. A search for rare keys runs to the end. */
const KEYS_PER_STEP = 10_000;
/** A hash tag with this many keys would distort the estimates. */
const LARGE_SLOT_KEYS = 500;
const SEPARATOR = ':';

export class KeyScan {
  readonly tree: KeyTree<KeyName>;
  readonly pattern: string;
  error: unknown;
  /** Whether the scanned keys are a fair sample of the keyspace, because they are spread evenly. */
  isFairSample = true;
  readonly #keyspace: string;
  readonly #onChange: () => void;
  /** Undefined before the first page, and null after the last page. */
  #cursor: string | null | undefined;
  #running: AbortController | undefined;
  /** Keys that were added by hand, which the scan must not add again. */
  readonly #added = new Set<string>();

  constructor(
    keyspace: string,
    { search, isTree }: { search: string; isTree: boolean },
    onChange: () => void,
  ) {
    this.tree = new KeyTree(isTree ? SEPARATOR : undefined);
    this.pattern = patternOfSearch(search);
    this.#keyspace = keyspace;
    this.#onChange = onChange;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** The share of the keyspace that has been scanned, from 0 to 1. */
  get share(): number {
    return scannedShare(this.#cursor);
  }

  /** Continues until `count` more keys are found. */
  async run(count = KEYS_PER_STEP): Promise<void> {
    if (this.isRunning) return;
    this.#running = new AbortController();
    const { signal } = this.#running;
    const enough = this.tree.root.count + count;
    this.error = undefined;
    try {
      // A scan that is past the middle goes on, because exact counts are worth the wait.
      const limit = () => (this.share > 0.5 ? 2 * enough : enough);
      while (this.#cursor !== null && this.tree.root.count < limit()) {
        this.#onChange();
        const page = await listKeys(this.#keyspace, {
          match: this.pattern,
          cursor: this.#cursor,
          signal,
        });
        for (const name of page.keys) {
          if (name.encoding !== 'utf8' || !this.#added.has(name.key)) this.tree.add(name);
        }
        this.isFairSample &&= !page.keys.some(({ key, slot }, index) => {
          return key.includes('{') && page.keys[index + LARGE_SLOT_KEYS]?.slot === slot;
        });
        this.#cursor = page.next;
      }
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.#running = undefined;
    this.#onChange();
  }

  stop(): void {
    this.#running?.abort();
  }

  /** Lists a key that is known to exist, without waiting for the scan to reach it. */
  add(name: KeyName): void {
    if (this.tree.has(name) || name.encoding !== 'utf8') return;
    this.#added.add(name.key);
    this.tree.add(name);
    this.#onChange();
  }

  remove(name: KeyName): void {
    this.tree.remove(name);
    this.#onChange();
  }
}

/** Returns a scan, which starts again whenever an argument changes. */
export function useKeyScan(
  keyspace: string,
  query: { search: string; isTree: boolean },
  mayScan: boolean,
): KeyScan {
  const [, update] = useReducer((count: number, _: undefined) => count + 1, 0);
  const scan = useMemo(
    () => new KeyScan(keyspace, query, () => update(undefined)),
    [keyspace, query],
  );
  useEffect(() => {
    if (mayScan) scan.run();
    return () => scan.stop();
  }, [scan]);
  return scan;
}
