// Reads the secrets of a configuration that must not wait until a node needs them.

import { isInputStream } from '../../base/host/input-files.ts';
import type { NodeConfig } from './node-config.ts';
import { captureFile, listUserFiles } from './user-sources.ts';

/**
 * Reads the streams, which a child process could not read, and checks the credentials of the
 * autoscaler, which may first be needed days after the start. Throws BAD_OPTION.
 */
export function preloadSecretFiles(config: NodeConfig): void {
  for (const path of listSecretFiles(config).filter(isInputStream)) captureFile(path);
  for (const path of config.scaling?.credentialFiles ?? []) captureFile(path);
}

export function listSecretFiles({ scaling, security, users }: NodeConfig): string[] {
  const { secret, tls } = security;
  const securityFiles = [secret, tls?.cert, tls?.key, tls?.ca, tls?.clientCa];
  const paths = [...listUserFiles(users), ...securityFiles.flatMap((file) => file?.path ?? [])];
  return [...new Set([...paths, ...(scaling?.credentialFiles ?? [])])];
}
