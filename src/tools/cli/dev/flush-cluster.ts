// Deletes all keys of a development cluster, as a client would.

import { KvorumError } from '../../../base/errors.ts';
import type { Address } from '../../../base/ids.ts';
import { loginFrom } from '../../admin/login.ts';
import { ReplyError } from '../../client/reply-parser.ts';
import { RespConnection } from '../../client/resp-connection.ts';

const TIMEOUT_MS = 60_000;

/** `environment` has the variables for the login. */
export async function flushCluster(
  address: Address,
  environment: NodeJS.ProcessEnv,
): Promise<void> {
  const options = { login: loginFrom(environment), timeoutMs: TIMEOUT_MS };
  const connection = await RespConnection.open(address, options);
  const reply = await connection.send('FLUSHALL').finally(() => connection.close());
  if (!(reply instanceof ReplyError)) return;
  const why = `FLUSHALL has failed: ${reply.text}`;
  if (/^NO(AUTH|PERM)/.test(reply.text)) {
    throw new KvorumError('NOT_PERMITTED', why, 'Send FLUSHALL from a client that may run it.');
  }
  throw new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Heal the network, and flush again.');
}
