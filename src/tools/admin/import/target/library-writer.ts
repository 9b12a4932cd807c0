// Loads the function libraries of a source into the target, by the same rules as keys.

import { escapeControls } from '../../../../base/byte-text.ts';
import { hasCode, messageOf } from '../../../../base/errors.ts';
import type { RespValue } from '../../../client/reply-parser.ts';
import type { Omissions } from '../../entries/omissions.ts';
import { retryIfIndeterminate } from '../../retry.ts';
import type { ImportTarget } from './import-target.ts';

const REFUSALS = ['BAD_OPTION', 'NOT_PERMITTED', 'VALUE_TOO_LARGE'] as const;

/**
 * Loads the libraries and returns the names of those that the target has afterwards. The others are
 * added to `omissions`.
 */
export async function writeLibraries(
  libraries: ReadonlyMap<string, Buffer>,
  target: ImportTarget,
  { overwrites, omissions }: { readonly overwrites: boolean; readonly omissions: Omissions },
): Promise<string[]> {
  const loaded: string[] = [];
  for (const [name, code] of libraries) {
    try {
      const isThere = await retryIfIndeterminate(async () => {
        const existing = await readLibrary(target, name);
        if (existing?.equals(code)) return true;
        if (existing !== undefined && !overwrites) return false;
        const words = ['FUNCTION', 'LOAD', ...(overwrites ? ['REPLACE'] : []), code];
        await target.sendToAny({ words, isRead: false });
        return true;
      });
      if (isThere) loaded.push(name);
      else
        omissions.add(
          'function library that already exists with different code (see --overwrite)',
          name,
        );
    } catch (error) {
      if (!REFUSALS.some((each) => hasCode(error, each))) throw error;
      const why = escapeControls(messageOf(error));
      omissions.add('function library rejected by the target', `${name}: ${why}`);
    }
  }
  return loaded;
}

export async function readLibrary(target: ImportTarget, name: string): Promise<Buffer | undefined> {
  const words = ['FUNCTION', 'LIST', 'WITHCODE', 'LIBRARYNAME', name];
  const reply = await target.sendToAny({ words, isRead: true });
  const libraries = reply as readonly ReadonlyMap<RespValue, RespValue>[];
  const library = libraries.find((each) => String(each.get('library_name')) === name);
  return library?.get('library_code') as Buffer | undefined;
}
