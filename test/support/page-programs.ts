// Turns the TypeScript examples of a page of the manual into one program. The comment after a
// console.log() is what that line must print.

export interface PageProgram {
  readonly source: string;
  readonly output: string;
}

export const CLIENT_PAGES = ['guides/clients.md', 'guides/recipes.md', 'guides/change-feed.md'];

/** The first example of a page ends with this line, and the later examples go before it. */
const LAST_LINE = 'await kv.close();\n';

/** Joins the examples of a page, and points them at the node at `address`. */
export function parseProgram(page: string, address: string): PageProgram {
  const blocks = [...page.matchAll(/^```ts\n([\s\S]*?)^```/gm)].map(([, block]) => block);
  const joined = blocks.join('\n').replaceAll('127.0.0.1:7001', address);
  if (!joined.includes(LAST_LINE)) throw new Error('the examples do not close their client');
  const source = joined.replace(LAST_LINE, '') + LAST_LINE;
  const lines = [...source.matchAll(/console\.log\(.*\); \/\/ (.*)/g)].map(([, line]) => line);
  if (lines.length === 0) throw new Error('the page has no example that prints something');
  return { source, output: `${lines.join('\n')}\n` };
}
