// Parses the settings for TLS and peer authentication. The files themselves are read when the node
// starts (host/network/security.ts).

import { badOption } from '../../base/errors.ts';
import type { SecurityOptions } from '../../base/host/network/security.ts';
import type { KeyUsage, TlsPath } from '../../base/host/network/tls-files.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { oneOf, SETTING_CHOICES, type SettingName, type Settings } from './node-setting.ts';

type Rule = (typeof SETTING_CHOICES.tls)[number];

export type TlsSettings = Omit<SecurityOptions, 'isOpen'>;

/** Parses the TLS and cluster secret settings. Throws BAD_OPTION. */
export function parseSecuritySettings(settings: Settings): TlsSettings {
  const path = (name: SettingName): TlsPath | undefined => {
    const setting = settings.get(name);
    return setting && { path: setting.value, from: setting.from };
  };
  const cert = path('tls-cert');
  const key = path('tls-key');
  const ca = path('tls-ca');
  const clientCa = path('tls-client-ca');
  const anyTlsFile = cert ?? key ?? ca ?? clientCa;
  const rule =
    oneOf<Rule>(settings, 'tls', SETTING_CHOICES.tls) ??
    (anyTlsFile === undefined ? 'off' : 'required');
  const secret = path('cluster-secret-file');
  if (clientCa !== undefined && rule !== 'required') {
    const why = `${clientCa.from} cannot require certificates of clients while TLS is ${rule}`;
    throw badOption(why, 'Move all clients to TLS first, then set tls to "required".');
  }
  if (rule === 'off') return { tls: undefined, isTlsRequired: false, secret };
  if (cert === undefined) {
    const from = (anyTlsFile ?? settings.get('tls'))?.from;
    const fix = 'Set tls-cert; kvorum init creates certificates (docs/operating/tls.md).';
    throw badOption(`${from} needs a certificate of this node`, fix);
  }
  const tls = { cert, key: key ?? cert, ca, ...(clientCa && { clientCa }) };
  return { tls, isTlsRequired: rule === 'required', secret };
}

/**
 * Returns the settings of a node that has peers, with the host and key usages that they demand of
 * its certificate. With a cluster secret, peers do not ask a connecting node for its certificate.
 */
export function withPeerDemands(settings: TlsSettings, peerAddress: Address): TlsSettings {
  const { tls, secret, isTlsRequired } = settings;
  if (tls?.ca === undefined) return settings;
  const isMutual = secret === undefined && isTlsRequired;
  const usages: KeyUsage[] = isMutual ? ['serverAuth', 'clientAuth'] : ['serverAuth'];
  const peerHost = splitAddress(peerAddress).host;
  return { ...settings, tls: { ...tls, usages, peerAddress, peerHost } };
}

/** Returns the settings with the host for which clients verify the certificate. */
export function withClientHost(settings: TlsSettings, clientAddress: Address): TlsSettings {
  const { tls } = settings;
  if (tls === undefined) return settings;
  return { ...settings, tls: { ...tls, clientHost: splitAddress(clientAddress).host } };
}

/** Returns whether other nodes must authenticate. */
export function authenticatesPeers({ tls, isTlsRequired, secret }: TlsSettings): boolean {
  return secret !== undefined || (isTlsRequired && tls?.ca !== undefined);
}

/**
 * Throws BAD_OPTION if TLS is enabled without a CA or cluster secret, because nodes could not
 * distinguish each other from unknown peers that have a certificate.
 */
export function rejectUnauthenticatedTls({ tls, secret }: TlsSettings): void {
  if (tls === undefined || tls.ca !== undefined || secret !== undefined) return;
  const why = `${tls.cert.from}: TLS between nodes needs a way to authenticate them`;
  const fix =
    'Add cluster-secret-file, or tls-ca with the authority that signed the node certificates.';
  throw badOption(why, fix);
}
