// The address of the page that lists keys.

/**
 * Returns the URL fragment of a keyspace's page, or of a key in it. The code of the empty key is
 * empty.
 */
export function dataAddress(keyspace: string, code?: string): string {
  return `#/data/${encodeURIComponent(keyspace)}${code === undefined ? '' : `/${code}`}`;
}
