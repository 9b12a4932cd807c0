// Finds out which of its default ports for Sentinel clients a node has opened.

import { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../../src/tools/config/sentinel-config.ts';
import { LONG_TIMEOUT } from '../clients/load.ts';
import { addressOf, type RunningNode } from '../cluster-fixture.ts';

/** Returns what ROLE says at each of the two ports that accepts a connection. */
export async function listExtraRoles({ port }: RunningNode): Promise<string[]> {
  const roles: string[] = [];
  for (const offset of [SENTINEL_OFFSET, REPLICA_OFFSET]) {
    const address = addressOf(port + offset);
    const connection = await RespConnection.open(address, LONG_TIMEOUT).catch(() => undefined);
    if (connection === undefined) continue;
    const [role] = (await connection.send('ROLE')) as Buffer[];
    roles.push(String(role));
    await connection.close();
  }
  return roles;
}
