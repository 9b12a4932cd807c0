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
  createSecureContext,
  type SecureContext,
  TLSSocket,
  type TlsOptions,
} from 'node:tls';
import { escapeControls } from '../../base/byte-text.ts';
import { type Address, joinAddress, splitAddress } from '../../base/ids.ts';
import { tlsFault } from '../../base/tls-fault.ts';
import { utf16Form } from '../../base/utf16.ts';
import type { Clock, Log } from '../host.ts';
import { LiveFiles } from '../live-files.ts';
import { checkCertificateHost } from './certificate-host.ts';
import type { PeerSecurity } from './peer-security.ts';
import {
  type Credentials,
  readCredentials,
  readTlsFile,
  type TlsPath,
  type TlsPaths,
  tlsFileError,
} from './tls-files.ts';
import { addTlsListener } from './tls-listener.ts';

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
  const credentials =
    tls &&
    (await LiveFiles.open({
      name: 'certificate',
      read: (known?: Credentials) => readCredentials(tls, parts.clock.wallMs(), known),
      onLook,
      ...parts,
    }));
  const secrets =
    secret &&
    (await LiveFiles.open({
      name: 'cluster secret',
      read: (known?: Secrets) => readSecrets(secret, known),
      onLook,
      ...parts,
    }));
  security = new NodeSecurity(options, parts, { credentials, secrets });
  security.logWarnings();
  return security;
}

export interface ClientPort {
  /** The message sent to plaintext clients if TLS is required. */
  readonly plainRefusal: string;
  /**
   * Formats the message sent to clients without a required certificate. If it is omitted, these
   * clients are accepted, and the server must check each request with refuseClient().
   */
  readonly certificateRefusal?: (why: string) => string;
  readonly tls?: TlsOptions;
}

interface Files {
  readonly credentials: LiveFiles<Credentials> | undefined;
  readonly secrets: LiveFiles<Secrets> | undefined;
}

/**
 * A certificate should be renewed once less than SHARE_LEFT of its lifetime and less than MS_LEFT
 * remain.
 */
const SHARE_LEFT = 1 / 5;
const MS_LEFT = 14 * 86_400_000;

const OPEN_CLUSTER_WARNING =
  'nodes without the cluster secret are accepted: once all have it, remove insecure-no-auth';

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
   * The time at which the certificate expires, in milliseconds since 1970; undefined without a
   * certificate.
   */
  get certificateEndsMs(): number | undefined {
    return this.#files.credentials?.content.endsMs;
  }

  /** Returns operator warnings about certificates and secrets, such as an upcoming expiry. */
  warnings(): string[] {
    const { credentials, secrets } = this.#files;
    const faults = [credentials, secrets].flatMap((files) => files?.fault ?? []);
    const warnings = faults.map((why) => `it still uses the previous files, because ${why}`);
    if (secrets !== undefined && this.#options.isOpen) warnings.push(OPEN_CLUSTER_WARNING);
    if (credentials === undefined) return warnings;
    const mismatch = this.findHostMismatch(this.#options.tls?.peerHost);
    if (mismatch !== undefined) {
      warnings.push(
        `its certificate ${mismatch}, so other nodes reject it: issue a new certificate`,
      );
    }
    const { certificate, endsMs } = credentials.content;
    const leftMs = endsMs - this.#clock.wallMs();
    const lifeMs = endsMs - Date.parse(certificate.validFrom);
    if (leftMs > Math.min(MS_LEFT, lifeMs * SHARE_LEFT)) return warnings;
    const verb = leftMs > 0 ? 'expires' : 'expired';
    return [`its certificate ${verb} on ${certificate.validTo}: renew it`, ...warnings];
  }

  /** Describes the certificate if a node that connects to `host` would reject its names. */
  findHostMismatch(host: string | undefined): string | undefined {
    const certificate = this.#files.credentials?.content.certificate;
    if (host === undefined || certificate === undefined) return undefined;
    if (checkCertificateHost(host, certificate.toLegacyObject()) === undefined) return undefined;
    const names = escapeControls(certificate.subjectAltName ?? certificate.subject ?? 'no name');
    return `is for ${names}, not for the address ${host}`;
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
  guardClients(server: Server, { plainRefusal, certificateRefusal, tls }: ClientPort): void {
    const { credentials } = this.#files;
    if (credentials === undefined) return;
    addTlsListener(server, {
      credentials,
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

  guard(server: Server): void {
    const { credentials } = this.#files;
    if (credentials === undefined) return;
    addTlsListener(server, {
      credentials,
      // Certificates are checked in refusalOf(), which reports a reason; OpenSSL would only close
      // the connection.
      tls: {
        minVersion: 'TLSv1.3',
        requestCert: this.#usesMutualTls,
        rejectUnauthorized: false,
      },
      plainRefusal: this.mayBePlain ? undefined : '',
      onRefused: (from, why) => this.#log.warn('connection-refused', { from, why }),
    });
  }

  proofs() {
    return { secrets: this.#files.secrets?.content.all ?? [], mustProve: !this.#options.isOpen };
  }

  dialOptions(): ConnectionOptions | undefined {
    const { credentials, secrets } = this.#files;
    if (credentials === undefined) return undefined;
    const { cert, key, ca } = credentials.content;
    this.#context ??= createSecureContext({ cert, key, ca, minVersion: 'TLSv1.3' });
    const isChecked = ca !== undefined || secrets === undefined;
    return {
      secureContext: this.#context,
      rejectUnauthorized: isChecked,
      checkServerIdentity: checkCertificateHost,
    };
  }

  refusalOf(socket: Socket, caller: Address): string | undefined {
    if (!this.#usesMutualTls || this.mayBePlain) return undefined;
    const fault = findCertificateFault(socket);
    if (fault !== undefined) return fault;
    const certificate = (socket as TLSSocket).getPeerCertificate();
    return checkCertificateHost(splitAddress(caller).host, certificate)?.message;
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
  if (!(socket instanceof TLSSocket)) return 'it does not speak TLS';
  // `authorized` alone is not enough: it is true for a resumed session that had no certificate.
  if (socket.getPeerCertificate()?.raw === undefined) return 'it has no certificate';
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  return tlsFault(code) ?? `its certificate cannot be verified: ${code}`;
}

interface Secrets {
  readonly text: string;
  /** The secrets as HMAC keys. This node authenticates itself with the first key. */
  readonly all: readonly Buffer[];
}

/**
 * Minimum length of a secret: the output of `openssl rand -hex 16`. A shorter secret could be
 * brute-forced from a captured proof.
 */
const SECRET_LENGTH_MIN = 32;

/**
 * Reads the secrets, one per line. The additional secrets are accepted so that the first secret can
 * be rotated.
 */
async function readSecrets(file: TlsPath, known?: Secrets): Promise<Secrets> {
  const bytes = await readTlsFile(file);
  const text = new TextDecoder(utf16Form(bytes)).decode(bytes);
  if (text === known?.text) return known;
  const lines = text.split('\n').map((line) => line.trim());
  const secrets = lines.filter((line) => line !== '');
  const fix = `Generate one secret for all nodes: openssl rand -hex 32 > ${file.path}`;
  if (secrets.length === 0) throw tlsFileError(file, 'is empty', fix);
  if (secrets.some(({ length }) => length < SECRET_LENGTH_MIN)) {
    throw tlsFileError(file, `contains a secret shorter than ${SECRET_LENGTH_MIN} characters`, fix);
  }
  return { text, all: secrets.map((secret) => Buffer.from(secret)) };
}
