// Decides whether a running node takes changed TLS files. It keeps the old files if the new files
// have a defect that the old files lack, or if their authorities would cut it off from its peers.
//
// For new authorities, the node asks each peer for its certificate. If all nodes got them at once,
// each would wait for the others. So a waiting node shows its next certificate to a caller that
// asks for NEXT_CERTIFICATE, and the nodes change together when the last has its files.

import { createSecureContext, type SecureContext } from 'node:tls';
import { type Address, splitAddress } from '../../ids.ts';
import { type Defect, findDefects } from './certificate-defects.ts';
import { verifyCertificate, verifyServer } from './certificate-trust.ts';
import { type Credentials, type TlsPaths, tlsFileError } from './tls-files.ts';

/** The TLS server name that requests a node's next certificate. No host has it (RFC 2606). */
const NEXT_CERTIFICATE = 'next-certificate.kvorum.invalid';

const AUTHORITY_FIX =
  'Restore the previous files, or give all nodes the new authority: docs/operating/tls.md';

interface AuthorityChange {
  readonly before: Buffer;
  readonly after: Buffer;
  /** Whether only the new authorities trust this node's new certificate. */
  readonly hasNewIssuer: boolean;
}

export class CertificateRenewal {
  readonly #paths: TlsPaths;
  readonly #peers = new Set<Address>();
  /** The defects that the current TLS files already had when the node loaded them. */
  #tolerated: readonly Defect['kind'][] = [];
  /** This node's next certificate, while it waits for its peers to get the new authorities. */
  #waiting: SecureContext | undefined;

  constructor(paths: TlsPaths) {
    this.#paths = paths;
  }

  addPeer(address: Address): void {
    // A starting node also dials its own address.
    if (address !== this.#paths.peerAddress) this.#peers.add(address);
  }

  /** Returns what the peer port presents for a server name; undefined for the usual certificate. */
  selectContext(serverName: string): SecureContext | undefined {
    return serverName === NEXT_CERTIFICATE ? this.#waiting : undefined;
  }

  /** Resolves with the files of `reading` if they may replace `known`. Rejects with BAD_OPTION. */
  async admit(reading: Promise<Credentials>, known: Credentials | undefined): Promise<Credentials> {
    let waiting: SecureContext | undefined;
    try {
      const next = await reading;
      if (next === known) return next;
      const defects = await findDefects(next, this.#paths);
      if (known !== undefined) {
        const added = defects.find(({ kind }) => !this.#tolerated.includes(kind));
        if (added !== undefined) throw added.error;
        const why = await this.#findCutOff(known, next);
        if (why !== undefined) {
          // Callers are still verified by the old authorities.
          waiting = createSecureContext({ cert: next.cert, key: next.key, ca: known.ca });
          throw tlsFileError(this.#paths.ca ?? this.#paths.cert, why, AUTHORITY_FIX);
        }
      }
      this.#tolerated = defects.map(({ kind }) => kind);
      return next;
    } finally {
      this.#waiting = waiting;
    }
  }

  /** Returns why the new authorities would cut the node off; undefined if they would not. */
  async #findCutOff(known: Credentials, next: Credentials): Promise<string | undefined> {
    const { ca: before } = known;
    const { ca: after } = next;
    if (before === undefined || after === undefined || before.equals(after)) return undefined;
    const wasTrusted = await isTrusted(known, before);
    const change = { before, after, hasNewIssuer: wasTrusted && !(await isTrusted(next, before)) };
    const peers = [...this.#peers];
    const verdicts = await Promise.all(peers.map((peer) => judgePeer(peer, change)));
    const behind = peers.filter((_, index) => verdicts[index] === 'behind');
    if (behind.length > 0) {
      return `would cut off ${behind.join(', ')}, whose certificate is of the previous authority`;
    }
    const hasPeers = peers.length > 0 || this.#paths.peerHost !== undefined;
    if (verdicts.includes('ready') || !hasPeers || !wasTrusted) return undefined;
    // No peer has answered, so this node's old certificate stands for theirs.
    if (await isTrusted(known, after)) return undefined;
    return 'lacks the previous authority, and no other node has shown a certificate of the new one';
  }
}

/**
 * Checks whether a peer is ready for the new authorities. The result is `unknown` if the peer is
 * down, or if its address belongs to another cluster.
 */
async function judgePeer(
  peer: Address,
  { before, after, hasNewIssuer }: AuthorityChange,
): Promise<'ready' | 'behind' | 'unknown'> {
  const isTrustedBy = async (ca: Buffer) => {
    const trust = await verifyServer({ ...splitAddress(peer), servername: NEXT_CERTIFICATE, ca });
    return trust.kind === 'trusted';
  };
  const [isOld, isNew] = await Promise.all([isTrustedBy(before), isTrustedBy(after)]);
  // Only a certificate of the new authority shows that the peer has received that authority.
  if (isOld && (!isNew || hasNewIssuer)) return 'behind';
  return isNew ? 'ready' : 'unknown';
}

async function isTrusted(credentials: Credentials, ca: Buffer): Promise<boolean> {
  return (await verifyCertificate(credentials, ca)).kind === 'trusted';
}
