// Follows the cursor of SCAN, or of another command that replies with a cursor and a page.

import type { RespValue } from './reply-parser.ts';

/** Yields each page, which may be empty, before it requests the next. */
export async function* scanPages(
  request: (cursor: string) => Promise<RespValue>,
): AsyncGenerator<Buffer[], void> {
  let cursor = '0';
  do {
    const [next, page] = (await request(cursor)) as readonly [Buffer, Buffer[]];
    cursor = String(next);
    yield page;
  } while (cursor !== '0');
}
