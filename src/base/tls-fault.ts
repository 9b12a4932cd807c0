// Explains in plain words why a TLS connection failed, because OpenSSL's own messages cite lines of
// its source code.

/** The explanation for a port without TLS, where no certificate would help. */
export const NOT_TLS = 'it does not speak TLS';
const NOT_TRUSTED = 'its certificate is not signed by a trusted authority';

/** Returns the explanation for an error code; undefined if the code is not a known TLS failure. */
export function tlsFault(code: unknown): string | undefined {
  const known = String(code);
  if (known === 'CERT_HAS_EXPIRED') return 'its certificate has expired';
  if (known === 'CERT_NOT_YET_VALID') return 'its certificate is not valid yet';
  if (known === 'INVALID_PURPOSE') {
    return 'its certificate lacks the extended key usage (serverAuth or clientAuth) for its role';
  }
  if (UNTRUSTED.test(known)) return NOT_TRUSTED;
  return PLAINTEXT.test(known) ? NOT_TLS : undefined;
}

/**
 * Returns the TLS explanation, or else the error's own reason without OpenSSL's source location.
 */
export function reasonOfFailure(error: Error): string {
  const { code, reason } = error as Error & { readonly code?: string; readonly reason?: string };
  return tlsFault(code) ?? reason ?? error.message;
}

/** Returns what a client should do about a result of tlsFault(). `caOption` takes its authority. */
export function adviseOnTlsFault(fault: string, caOption: string): string {
  if (fault === NOT_TLS) return 'Connect without TLS (redis:// or http://), or check the port.';
  const step =
    fault === NOT_TRUSTED
      ? `Provide the CA certificate with ${caOption}`
      : "Check the server's certificate and this machine's clock";
  return `${step}, or see docs/operating/tls.md.`;
}

const UNTRUSTED =
  /^(SELF_SIGNED_CERT|DEPTH_ZERO_SELF|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|CERT_SIGNAT)/;
const PLAINTEXT = /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;
