// The URL fragments of the pages that take parameters.

/** Returns the parts of a fragment such as `#/data/default`. */
export function parseRoute(hash: string): readonly string[] {
  const decode = (part: string) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part; // A malformed escape in a hand-typed URL is left undecoded.
    }
  };
  return hash.replace(/^#\/?/, '').split('/').map(decode);
}

/** Returns the address of a keyspace's keys, or of one key. The code of the empty key is empty. */
export function keyAddress(keyspace: string, code?: string): string {
  return `#/data/${encodeURIComponent(keyspace)}${code === undefined ? '' : `/${code}`}`;
}

/** Returns the address of the ring with a key marked on it. */
export function ringAddress(keyspace: string, code: string): string {
  return `#/ring/${encodeURIComponent(keyspace)}/${code}`;
}

export function nodeAddress(name: string): string {
  return `#/nodes/${encodeURIComponent(name)}`;
}
