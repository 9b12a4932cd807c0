// Parses the URL of a live source: redis://user:password@host:port/database.
//
// Users paste passwords into URLs unescaped, so the login is everything before the last `@`, and
// may contain `/`, `?`, `#` and `@`. `%` with two hexadecimal digits encodes a byte; any other `%`
// is literal. Error messages never include the login.

import { badOption } from '../../../../base/errors.ts';
import { type Address, joinAddress } from '../../../../base/ids.ts';

const SCHEME = /^(?:redis|valkey)(s?):\/\//i;
const LOCATION =
  /^(?:\[([\da-f:.]+)\]|([^\s:/?#[\]]+))(?::(\d{1,5}))?\/?(?:(?:(?<=\/)|\?db=)(\d{1,9})\/?)?$/i;
const DEFAULT_PORT = 6379;

export interface SourceUrl {
  readonly address: Address;
  readonly isEncrypted: boolean;
  /** The arguments of AUTH: none, a password, or a user and a password. */
  readonly login: readonly Buffer[];
  /** The database number; undefined means all databases. */
  readonly database: string | undefined;
}

export function isUrl(text: string): boolean {
  return /^[a-z][a-z\d+.-]+:\/\//i.test(text);
}

/** Parses the URL of a live source. Throws BAD_OPTION if it is invalid. */
export function parseSourceUrl(text: string): SourceUrl {
  const scheme = SCHEME.exec(text);
  const rest = text.slice(scheme?.[0].length).trimEnd();
  const at = rest.lastIndexOf('@');
  const [, ipv6, name, port = DEFAULT_PORT, database] = LOCATION.exec(rest.slice(at + 1)) ?? [];
  const host = ipv6 ?? name;
  if (scheme === null || host === undefined || Number(port) > 65_535) {
    const fix = 'Use redis://user:password@host:port/database, or rediss://… for TLS.';
    throw badOption('the source is not a URL with a host, a port and a database number', fix);
  }
  return {
    address: joinAddress(host, Number(port)),
    isEncrypted: scheme[1] !== '',
    login: at < 0 ? [] : parseLogin(rest.slice(0, at)),
    database: database === undefined ? undefined : String(Number(database)),
  };
}

/** As in redis-cli, a login without a colon is a password. */
function parseLogin(text: string): Buffer[] {
  const colon = text.indexOf(':');
  const user = text.slice(0, Math.max(0, colon));
  const password = text.slice(colon + 1);
  if (user !== '') return [decode(user), decode(password)];
  return password === '' ? [] : [decode(password)];
}

function decode(text: string): Buffer {
  const bytes = Buffer.from(text).toString('latin1');
  const toByte = (_: string, digits: string) => String.fromCharCode(Number.parseInt(digits, 16));
  return Buffer.from(bytes.replace(/%([\da-f]{2})/gi, toByte), 'latin1');
}
