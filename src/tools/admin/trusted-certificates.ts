// The certificate authorities that the command line trusts, and the certificate that it presents. A
// command talks to one cluster, so all its requests use the same files. They come from flags, from
// the matching variables, or from the variables of a node if the command runs in its container.

import { createSecureContext } from 'node:tls';
import type { Command } from 'commander';
import { badOption, messageOf } from '../../base/errors.ts';
import {
  readAuthorities,
  readTlsFile,
  type TlsPath,
  tlsFileError,
} from '../../base/host/network/tls-files.ts';

function fromEnvironment(...names: readonly string[]): TlsPath | undefined {
  const from = names.find((name) => process.env[name]);
  return from === undefined ? undefined : { path: process.env[from] as string, from };
}

const files = {
  ca: fromEnvironment('KVORUM_CA', 'KVORUM_TLS_CA'),
  cert: fromEnvironment('KVORUM_CERT'),
  'cert-key': fromEnvironment('KVORUM_CERT_KEY'),
};

const HELP: Readonly<Record<keyof typeof files, string>> = {
  ca: 'PEM file with the certificate authority of the nodes, for https:// and rediss://',
  cert: 'PEM file with a client certificate, if the nodes require one',
  'cert-key': 'PEM file with its private key (default: the file of the certificate)',
};

/** Adds --ca, --cert and --cert-key. */
export function addCaOption(command: Command): Command {
  for (const name of Object.keys(files) as (keyof typeof files)[]) {
    command.option(`--${name} <file>`, HELP[name], (path: string) => {
      files[name] = { path, from: `--${name}` };
      return path;
    });
  }
  return command;
}

export function listCertificateFiles(): string[] {
  const ofNode = ['KVORUM_TLS_CERT', 'KVORUM_TLS_KEY'].map((name) => fromEnvironment(name));
  return [...Object.values(files), ...ofNode].flatMap((file) => file?.path ?? []);
}

/**
 * Loads the trusted certificate authorities. Resolves with undefined if the defaults of Node.js
 * apply. Rejects with BAD_OPTION.
 */
export async function loadTrustedAuthorities(): Promise<Buffer | undefined> {
  return files.ca && readAuthorities(files.ca);
}

/** Loads the client certificate and its key, if there is one. Rejects with BAD_OPTION. */
export async function loadClientCertificate(): Promise<{ cert: Buffer; key: Buffer } | undefined> {
  const { cert, 'cert-key': key } = files;
  if (cert !== undefined) return await readKeyPair(cert, key);
  if (key !== undefined)
    throw badOption(`${key.from} is given without a certificate`, 'Add --cert.');
  const own = fromEnvironment('KVORUM_TLS_CLIENT_CA') && fromEnvironment('KVORUM_TLS_CERT');
  return own && (await readKeyPair(own, fromEnvironment('KVORUM_TLS_KEY')));
}

async function readKeyPair(certFile: TlsPath, keyFile = certFile) {
  const [cert, key] = await Promise.all([readTlsFile(certFile), readTlsFile(keyFile)]);
  try {
    createSecureContext({ cert, key });
  } catch (error) {
    const why = `cannot be used with the key in ${keyFile.path}: ${messageOf(error)}`;
    const fix = 'Give a PEM certificate with --cert, and its unencrypted key with --cert-key.';
    throw tlsFileError(certFile, why, fix, error);
  }
  return { cert, key };
}
