// Finds out whether an export leaves out keys, because its user may not read them.

import { text } from 'node:stream/consumers';
import type { SessionResponse } from '../../../server/api/session.ts';
import { type HttpDestination, HttpTunnel } from '../../client/http-tunnel.ts';
import { queryOf } from '../http-request.ts';

/** Whether the user may read all keys of a keyspace, or of the cluster. Rejects like a request. */
export async function mayReadAllKeys(
  destination: HttpDestination,
  keyspace: string | undefined,
): Promise<boolean> {
  const tunnel = new HttpTunnel(destination);
  try {
    const path = `/v1/session${queryOf({ keyspace })}`;
    const response = tunnel.send({ method: 'GET', path, waitMs: 0 });
    const session: SessionResponse = JSON.parse(await text(response));
    return session.mayReadAllKeys ?? session.keyPatterns.includes('*');
  } finally {
    tunnel.disconnect();
  }
}
