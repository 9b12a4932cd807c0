// Finds the keys that exist in the target but not in the source. After a second import these
// include keys deleted from the source in between, but also keys that clients wrote to the target.
// The two cannot be distinguished, so they are deleted only on request.

import { scanPages } from '../../../client/scan-pages.ts';
import { isExpiredKey, isUnsupportedKey } from '../../entries/entry.ts';
import { Omissions } from '../../entries/omissions.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { retryIfIndeterminate } from '../../retry.ts';
import type { ImportPlan } from './import-plan.ts';
import type { ImportTarget } from './import-target.ts';

/** Limit for a search that only counts, so that a small import does not list a large cluster. */
const COUNTED_MAX = 100_000;

export interface SurplusOptions {
  readonly content: SourceContent;
  readonly plan: ImportPlan;
  readonly target: ImportTarget;
  /**
   * `some` counts up to a limit, `all` counts without a limit, and `delete` also deletes the keys.
   */
  readonly action: 'some' | 'all' | 'delete';
  /** The keyspaces that were empty when the import began, whose other keys are all new. */
  readonly emptyKeyspaces: ReadonlySet<string> | undefined;
  /** Called for each key, after its deletion. */
  readonly onKey: (keyspace: string, key: Buffer) => void;
}

export interface Surplus {
  /** The surplus keys, grouped by keyspace. */
  readonly keys: Omissions;
  /** Whether the search stopped early. */
  readonly hasMore: boolean;
}

/** Searches the keyspaces that the import writes to. */
export async function findSurplusKeys(options: SurplusOptions): Promise<Surplus> {
  const { content, plan, target, action, onKey } = options;
  const keys = new Omissions();
  for (const [keyspace, sources] of plan.sources) {
    if (options.emptyKeyspaces?.has(keyspace)) continue;
    await target.open(keyspace);
    // A string in the target is outdated if the source has another type under its key.
    const isInSource = (key: Buffer) => {
      return sources.some((source) => {
        const found = content.keys.peek(source, key);
        return found !== undefined && !isUnsupportedKey(found) && !isExpiredKey(found, Date.now());
      });
    };
    const handle = async (key: Buffer) => {
      const request = { key, words: ['DEL', key], isRead: false };
      if (action === 'delete') await retryIfIndeterminate(() => target.send(keyspace, request));
      keys.add(`keyspace ${keyspace}`, key);
      onKey(keyspace, key);
    };
    const pages = scanPages((cursor) => {
      return target.send(keyspace, { key: undefined, words: ['KV.SCAN', cursor], isRead: true });
    });
    for await (const page of pages) {
      if (action === 'some' && keys.count >= COUNTED_MAX) return { keys, hasMore: true };
      await Promise.all(page.filter((key) => !isInSource(key)).map(handle));
    }
  }
  return { keys, hasMore: false };
}
