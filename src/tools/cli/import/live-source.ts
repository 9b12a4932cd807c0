// The options with which `kvorum import` reaches a running Redis or Valkey.

import { createSecureContext } from 'node:tls';
import { badOption, messageOf } from '../../../base/errors.ts';
import { readAuthorities, readTlsFile } from '../../../base/host/network/tls-files.ts';
import type { LiveSource } from '../../admin/import/follow/source-primaries.ts';
import { isUrl, parseSourceUrl } from '../../admin/import/live/source-url.ts';
import { loadTrustedAuthorities } from '../../admin/trusted-certificates.ts';
import type { TlsTrust } from '../../client/open-socket.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';

export interface SourceFlags {
  readonly timeout: string;
  readonly sentinel?: readonly string[];
  readonly sourceCa?: string;
  readonly sourceCert?: string;
  readonly sourceKey?: string;
}

/** Returns undefined if the source is a file. Rejects with BAD_OPTION. */
export async function parseLiveSource(
  from: string,
  flags: SourceFlags,
): Promise<LiveSource | undefined> {
  const url = isUrl(from) ? parseSourceUrl(from) : undefined;
  const sentinels = (flags.sentinel ?? []).map((each) => {
    return parseSourceUrl(isUrl(each) ? each : `redis://${each}`);
  });
  if (url?.isEncrypted !== true && (flags.sourceCa ?? flags.sourceCert ?? flags.sourceKey)) {
    throw badOption('certificates are given for a source without TLS', 'Write rediss://HOST:PORT.');
  }
  if (url === undefined) {
    if (sentinels.length === 0) return undefined;
    throw badOption('--sentinel needs the name of a primary', 'Write the source as redis://NAME.');
  }
  if (!url.isEncrypted && sentinels.some(({ isEncrypted }) => isEncrypted)) {
    throw badOption('a sentinel uses TLS, but the source does not', 'Write rediss://NAME.');
  }
  const tls = url.isEncrypted ? await readSourceTls(flags) : undefined;
  return { url, sentinels, tls, login: url.login, timeoutMs: parseTimeoutMs(flags.timeout) };
}

async function readSourceTls({ sourceCa, sourceCert, sourceKey }: SourceFlags): Promise<TlsTrust> {
  const ca = await (sourceCa
    ? readAuthorities({ path: sourceCa, from: '--source-ca' })
    : loadTrustedAuthorities());
  if (sourceCert === undefined && sourceKey === undefined) return { ca };
  if (sourceCert === undefined)
    throw badOption('--source-key is given without a certificate', 'Add --source-cert.');
  const cert = await readTlsFile({ path: sourceCert, from: '--source-cert' });
  const key = sourceKey ? await readTlsFile({ path: sourceKey, from: '--source-key' }) : cert;
  try {
    createSecureContext({ cert, key });
  } catch (error) {
    const fix = 'Give the certificate and its unencrypted key (--source-key) as PEM files.';
    throw badOption(`the client certificate cannot be used: ${messageOf(error)}`, fix, error);
  }
  return { ca, cert, key };
}
