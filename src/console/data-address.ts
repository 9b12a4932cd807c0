// The address of the page that lists keys.

/** Of the page of a keyspace, or of a key there; the code of the empty key is empty. */
export function dataAddress(keyspace: string, code?: string): string {
  return `#/data/${encodeURIComponent(keyspace)}${code === undefined ? '' : `/${code}`}`;
}
