// Reads the binary body of a response. buffer() of node:stream/consumers passes it through a Blob,
// which copies it three times.

import type { IncomingMessage } from 'node:http';

export async function readBody(response: IncomingMessage): Promise<Buffer> {
  return Buffer.concat(await response.toArray());
}
