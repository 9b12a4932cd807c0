// Finds out why a connection to another node has failed. A node sends nothing to a caller that it
// rejects, so the step at which it closes the connection is the only evidence.

import { escapeControls } from '../../byte-text.ts';
import { hasCode, messageOf } from '../../errors.ts';
import type { LinkFault } from '../../link-fault.ts';
import { tlsFault } from '../../tls-fault.ts';
import { OTHER_SECRET } from './peer-greeting.ts';

export interface FailedAttempt {
  /** Before `open`, the caller waits for TCP, TLS, the preamble, and the proof of the secret. */
  readonly step: 'connect' | 'tls' | 'preamble' | 'proof' | 'open';
  readonly usesTls: boolean;
  readonly hasSecret: boolean;
  /** Undefined if the peer has closed the connection. */
  readonly error: unknown;
}

export function diagnoseLink({ step, usesTls, hasSecret, error }: FailedAttempt): LinkFault {
  const code = (error as NodeJS.ErrnoException | undefined)?.code;
  if (step === 'open' && isClosedByPeer(code)) {
    return { cause: 'closed-port', why: 'it has closed the connection' };
  }
  if (step === 'connect' || step === 'open') return diagnoseConnect(code);
  if (step === 'tls') return diagnoseTls(code);
  if (hasCode(error, 'UNREACHABLE')) return { cause: 'secret', why: messageOf(error) };
  if (hasCode(error, 'BAD_BYTES')) {
    const why = `another service responds there (${escapeControls(messageOf(error))})`;
    return { cause: 'address', why };
  }
  if (step === 'proof') return { cause: 'secret', why: OTHER_SECRET };
  const tls = usesTls ? "rejects the caller's certificate" : 'requires a TLS certificate';
  const reasons = hasSecret ? tls : `${tls} or requires a cluster secret`;
  return { cause: 'handshake', why: `it closes the connection, like a node that ${reasons}` };
}

function isClosedByPeer(code: string | undefined): boolean {
  return code === undefined || code === 'ECONNRESET' || code === 'EPIPE';
}

function diagnoseConnect(code: string | undefined): LinkFault {
  if (code === 'ECONNREFUSED') return { cause: 'closed-port', why: 'nothing listens there' };
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') {
    return { cause: 'address', why: 'its host name does not resolve' };
  }
  return { cause: 'network', why: `the connection fails with ${code ?? 'an unknown error'}` };
}

function diagnoseTls(code: string | undefined): LinkFault {
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return { cause: 'certificate', why: 'its certificate is for another address' };
  }
  if (isClosedByPeer(code)) {
    const why = 'it closes the connection, like a node that has no TLS certificate';
    return { cause: 'handshake', why };
  }
  const why = tlsFault(code) ?? `its certificate cannot be verified (${code})`;
  const dependsOnTime = code === 'CERT_NOT_YET_VALID' || code === 'CERT_HAS_EXPIRED';
  return { cause: dependsOnTime ? 'clock' : 'certificate', why };
}
