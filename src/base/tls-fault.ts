// Explains in plain words why a TLS connection failed, because OpenSSL's own messages cite lines of
// its source code.

/** Returns the explanation for an error code; undefined if the code is not a known TLS failure. */
export function tlsFault(code: unknown): string | undefined {
  const known = String(code);
  if (known === 'CERT_HAS_EXPIRED') return 'its certificate has expired';
  if (known === 'CERT_NOT_YET_VALID') return 'its certificate is not valid yet';
  if (known === 'INVALID_PURPOSE') {
    return 'its certificate lacks the extended key usage (serverAuth or clientAuth) for its role';
  }
  if (UNTRUSTED.test(known)) return 'its certificate is not signed by a trusted authority';
  return NO_TLS.test(known) ? 'it does not speak TLS' : undefined;
}

/**
 * Returns the TLS explanation, or else the error's own reason without OpenSSL's source location.
 */
export function reasonOfFailure(error: Error): string {
  const { code, reason } = error as Error & { readonly code?: string; readonly reason?: string };
  return tlsFault(code) ?? reason ?? error.message;
}

const UNTRUSTED =
  /^(SELF_SIGNED_CERT|DEPTH_ZERO_SELF|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|CERT_SIGNAT)/;
const NO_TLS = /^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;
