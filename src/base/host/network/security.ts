// Loads a node's TLS certificates and cluster secrets from files. They are shared by its three
// ports and its connections to other nodes. Nodes authenticate each other in one of two ways:
//
// - cluster secret: both nodes prove it on every connection (peer-greeting.ts)
// - CA only: each node has a certificate signed by the CA for the address that it claims
//
// The secret takes precedence, because its proof is bound to the TLS connection: a man in the
// middle fails whatever certificates it presents. If a CA is also configured, only the connecting
// node verifies the certificate.
//
// With a client CA, the Redis and HTTP ports demand a certificate of every client.

import type { Server, Socket } from 'node:net';
import {
  type ConnectionOptions,
  checkServerIdentity,
  createSecureContext,
  type SecureContext,
  TLSSocket,
  type TlsOptions,
} from 'node:tls';
import { type Address, joinAddress, splitAddress } from '../../ids.ts';
import { NOT_TLS, tlsFault } from '../../tls-fault.ts';
import type { Clock, Log } from '../host.ts';
import { LiveFiles } from '../live-files.ts';
import { findHostMismatch } from './certificate-defects.ts';
import { CertificateRenewal } from './certificate-renewal.ts';
import { type RetiredSecrets, readSecrets, type Secrets } from './cluster-secrets.ts';
import { CONNECTING_CLIENTS_MAX, type ConnectionBudget } from './connection-budget.ts';
import type { PeerSecurity } from './peer-security.ts';
import { type Credentials, readCredentials, type TlsPath, type TlsPaths } from './tls-files.ts';
import { addTlsListener, type TlsListenerOptions } from './tls-listener.ts';

export interface SecurityOptions {
  /** Paths of the TLS files; undefined if the node does not use TLS. */
  readonly tls: TlsPaths | undefined;
  /** Whether connections without TLS are refused. */
  readonly isTlsRequired: boolean;
  /** A file with a secret that all nodes of the cluster know. */
  readonly secret: TlsPath | undefined;
  /** Whether nodes without a secret are accepted, for use while the secret is being rolled out. */
  readonly isOpen: boolean;
}

interface Dependencies {
  readonly clock: Clock;
  readonly log: Log;
  readonly lookMs?: number;
  readonly retiredSecrets?: RetiredSecrets;
}

/**
 * Loads the certificates and secrets. Rejects with BAD_OPTION if one of the files cannot be used.
 */
export async function openSecurity(
  options: SecurityOptions,
  parts: Dependencies,
): Promise<NodeSecurity> {
  const { tls, secret } = options;
  let security: NodeSecurity | undefined;
  const onLook = () => security?.logWarnings();
  const renewal = tls && new CertificateRenewal(tls);
  const credentials =
    renewal &&
    (await LiveFiles.open({
      name: 'certificate',
      read: (known?: Credentials) => {
        return renewal.admit(readCredentials(tls, parts.clock.wallMs(), known), known);
      },
      onLook,
      ...parts,
    }));
  const secrets =
    secret &&
    (await LiveFiles.open({
      name: 'cluster secret',
      read: (known?: Secrets) => readSecrets(secret, parts.retiredSecrets, known),
      onLook,
      ...parts,
    }));
  security = new NodeSecurity(options, parts, { credentials, renewal, secrets });
  security.logWarnings();
  return security;
}

/** The unfinished handshakes on the peer port. Each member opens only a few connections. */
const PENDING_PEERS_MAX = 1_024;

export interface ClientPort {
  /** The message sent to plaintext clients if TLS is required. */
  readonly plainRefusal: string;
  readonly answerProbe?: TlsListenerOptions['answerProbe'];
  /**
   * Formats the message sent to clients without a required certificate. If it is omitted, these
   * clients are accepted, and the server must check each request with refuseClient().
   */
  readonly certificateRefusal?: (why: string) => string;
  readonly tls?: TlsOptions;
}

interface Files {
  readonly credentials: LiveFiles<Credentials> | undefined;
  readonly renewal: CertificateRenewal | undefined;
  readonly secrets: LiveFiles<Secrets> | undefined;
}

/**
 * A certificate should be renewed once less than SHARE_LEFT of its lifetime and less than MS_LEFT
 * remain.
 */
const SHARE_LEFT = 1 / 5;
const MS_LEFT = 14 * 86_400_000;

/**
 * A problem with certificates or secrets, which the node reports as a condition
 * (node/conditions/condition.ts). In `problem`, "it" is this node.
 */
export interface SecurityFault {
  readonly kind: 'certificate' | 'security';
  readonly problem: string;
  readonly advice: string;
}

const OPEN_CLUSTER: SecurityFault = {
  kind: 'security',
  problem: 'nodes without the cluster secret are accepted',
  advice: 'once all have it, remove insecure-no-auth',
};

export class NodeSecurity implements PeerSecurity {
  readonly mayBePlain: boolean;
  /** Number of client connections since startup: with TLS, in plaintext, and rejected. */
  readonly connections = { tls: 0, plain: 0, refused: 0 };
  readonly #options: SecurityOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #files: Files;
  #context: SecureContext | undefined;
  #warned: readonly string[] = [];

  constructor(options: SecurityOptions, { clock, log }: Dependencies, files: Files) {
    this.#options = options;
    this.#clock = clock;
    this.#log = log;
    this.#files = files;
    this.mayBePlain = !options.isTlsRequired;
    files.credentials?.onChange(() => {
      this.#context = undefined;
    });
  }

  /**
   * The time at which the certificate or the authority that it needs expires, in milliseconds since
   * 1970; undefined without a certificate.
   */
  get certificateEndsMs(): number | undefined {
    return this.#files.credentials?.content.endsMs;
  }

  /** Returns what an operator should know about certificates and secrets, such as an expiry. */
  listFaults(): SecurityFault[] {
    const { credentials, secrets } = this.#files;
    const refusals = [credentials, secrets].flatMap((files) => files?.fault ?? []);
    const faults = refusals.map((why): SecurityFault => {
      const problem = `it still uses the previous files, because ${why}`;
      return { kind: 'security', problem, advice: 'correct them before its next start' };
    });
    if (secrets !== undefined && this.#options.isOpen) faults.push(OPEN_CLUSTER);
    if (credentials === undefined) return faults;
    const { certificate, chain, firstToEnd, endsMs } = credentials.content;
    const mismatch = findHostMismatch(certificate, this.#options.tls?.peerHost);
    if (mismatch !== undefined) {
      const problem = `its certificate ${mismatch}, so other nodes reject it`;
      faults.push({ kind: 'security', problem, advice: 'issue a new certificate' });
    }
    const leftMs = endsMs - this.#clock.wallMs();
    const lifeMs = endsMs - Date.parse(firstToEnd.validFrom);
    if (leftMs > Math.min(MS_LEFT, lifeMs * SHARE_LEFT)) return faults;
    const verb = leftMs > 0 ? 'expires' : 'expired';
    const what = chain.includes(firstToEnd)
      ? 'its certificate'
      : 'the authority of its certificate';
    const problem = `${what} ${verb} on ${firstToEnd.validTo}`;
    return [{ kind: 'certificate', problem, advice: 'renew it' }, ...faults];
  }

  /** Returns the faults as sentences. */
  warnings(): string[] {
    return this.listFaults().map(({ problem, advice }) => `${problem}: ${advice}`);
  }

  /** Logs each warning when it begins to apply. */
  logWarnings(): void {
    const warnings = this.warnings();
    for (const why of warnings) {
      if (!this.#warned.includes(why)) this.#log.warn('certificate-or-secret', { why });
    }
    this.#warned = warnings;
  }

  get requiresClientCertificates(): boolean {
    return this.#options.tls?.clientCa !== undefined;
  }

  /** Enables TLS on the Redis or HTTP port. */
  guardClients(server: Server, port: ClientPort, budget?: ConnectionBudget): void {
    const { answerProbe, plainRefusal, certificateRefusal, tls } = port;
    const { credentials } = this.#files;
    if (credentials === undefined) return;
    addTlsListener(server, {
      credentials,
      budget,
      answerProbe,
      pendingMax: CONNECTING_CLIENTS_MAX,
      authorities: 'clientCa',
      tls: { ...tls, requestCert: this.requiresClientCertificates, rejectUnauthorized: false },
      plainRefusal: this.mayBePlain ? undefined : plainRefusal,
      screen: (socket) => {
        if (!this.requiresClientCertificates || certificateRefusal === undefined) return undefined;
        const why = findCertificateFault(socket);
        return why === undefined ? undefined : { why, message: certificateRefusal(why) };
      },
      onEntered: (isEncrypted) => {
        this.connections[isEncrypted ? 'tls' : 'plain'] += 1;
      },
      onRefused: (from, why) => this.#recordRefusal(from, why),
    });
  }

  /** Returns and logs why the client's certificate is not accepted; undefined if it is accepted. */
  refuseClient(socket: Socket): string | undefined {
    const why = findCertificateFault(socket);
    if (why === undefined) return undefined;
    this.#recordRefusal(joinAddress(socket.remoteAddress ?? '?', socket.remotePort ?? 0), why);
    return why;
  }

  #recordRefusal(from: string, why: string): void {
    this.connections.refused += 1;
    this.#log.info('client-refused', { from, why });
  }

  guard(server: Server, budget?: ConnectionBudget): void {
    const { credentials, renewal } = this.#files;
    if (credentials === undefined) return;
    addTlsListener(server, {
      credentials,
      budget,
      pendingMax: PENDING_PEERS_MAX,
      // Certificates are checked in refusalOf(), which reports a reason; OpenSSL would only close
      // the connection.
      tls: {
        minVersion: 'TLSv1.3',
        requestCert: this.#usesMutualTls,
        rejectUnauthorized: false,
        SNICallback: (name, use) => use(null, renewal?.selectContext(name)),
      },
      plainRefusal: this.mayBePlain ? undefined : '',
      onRefused: (from, why) => this.#log.warn('connection-refused', { from, why }),
    });
  }

  proofs() {
    return { secrets: this.#files.secrets?.content.all ?? [], mustProve: !this.#options.isOpen };
  }

  dialOptions(peer: Address): ConnectionOptions | undefined {
    const { credentials, renewal, secrets } = this.#files;
    if (credentials === undefined) return undefined;
    renewal?.addPeer(peer);
    const { cert, key, ca } = credentials.content;
    this.#context ??= createSecureContext({ cert, key, ca, minVersion: 'TLSv1.3' });
    const isChecked = ca !== undefined || secrets === undefined;
    return {
      secureContext: this.#context,
      rejectUnauthorized: isChecked,
    };
  }

  refusalOf(socket: Socket, caller: Address): string | undefined {
    if (!this.#usesMutualTls || this.mayBePlain) return undefined;
    const fault = findCertificateFault(socket);
    if (fault !== undefined) return fault;
    const certificate = (socket as TLSSocket).getPeerCertificate();
    return checkServerIdentity(splitAddress(caller).host, certificate)?.message;
  }

  close(): void {
    this.#files.credentials?.close();
    this.#files.secrets?.close();
  }

  get #usesMutualTls(): boolean {
    return this.#options.tls?.ca !== undefined && this.#files.secrets === undefined;
  }
}

/** Returns why the connecting party has no verified certificate; undefined if it has one. */
function findCertificateFault(socket: Socket): string | undefined {
  if (!(socket instanceof TLSSocket)) return NOT_TLS;
  // `authorized` alone is not enough: it is true for a resumed session that had no certificate.
  if (socket.getPeerCertificate()?.raw === undefined) return 'it has no certificate';
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  return tlsFault(code) ?? `its certificate cannot be verified: ${code}`;
}
