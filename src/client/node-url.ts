// Parses node addresses: `127.0.0.1:7001`, or a URL as Redis clients accept it, with the keyspace
// as its path: `redis://127.0.0.1:7001/siblings`. A URL with unsupported parts is rejected, because
// ignoring them could send writes to the wrong destination.

import { KvorumError } from '../base/errors.ts';
import { type Address, asAddress } from '../base/ids.ts';

export interface Destination {
  readonly addresses: readonly Address[];
  /** Name or number of the keyspace; undefined if none is given. */
  readonly keyspace: string | undefined;
  /** Whether connections use TLS (`rediss://`). */
  readonly isEncrypted: boolean;
  /** The credentials; undefined if there is no password. */
  readonly login: Login | undefined;
}

export interface Login {
  readonly user: string;
  readonly password: string;
}

/** The user that applies if none is named, as in Redis. */
const DEFAULT_USER = 'default';

const PORT_OF_REDIS = 6379;

/**
 * Parses the addresses, keyspace and credentials in `nodes`. `keyspace` is the keyspace given
 * outside the URLs. Throws BAD_OPTION.
 */
export function destinationOf(
  nodes: readonly string[],
  keyspace: string | undefined,
  given: Partial<Login> = {},
): Destination {
  const parsed = nodes.map(parseNode);
  const keyspaces = new Set([keyspace, ...parsed.map((place) => place.keyspace)]);
  keyspaces.delete(undefined);
  if (keyspaces.size > 1) {
    const why = `two keyspaces are asked for: ${[...keyspaces].join(' and ')}`;
    throw badOption(why, 'Name one, in the URL or beside it.');
  }
  const [chosen] = keyspaces;
  const isEncrypted = parsed.some((place) => place.isEncrypted);
  if (isEncrypted && !parsed.every((place) => place.isEncrypted)) {
    const why = 'some nodes are to be asked with TLS, others without';
    throw badOption(why, 'Write rediss://host:port for each of them.');
  }
  const addresses = parsed.map(({ address }) => address);
  return { addresses, keyspace: chosen, isEncrypted, login: loginAmong(parsed, given) };
}

/**
 * Returns the credentials for all nodes, from their URLs or given separately. Throws BAD_OPTION if
 * they differ.
 */
function loginAmong(places: readonly Place[], given: Partial<Login>): Login | undefined {
  const { user = DEFAULT_USER, password } = given;
  const own = password === undefined ? undefined : { user, password };
  const all = places.flatMap(({ login }) => login ?? []);
  const login = own ?? all[0];
  const differs = all.some((each) => {
    return each.user !== login?.user || each.password !== login.password;
  });
  if (differs) {
    throw badOption('two users or passwords are given', 'Give one, in the URLs or beside them.');
  }
  if (login !== undefined || given.user === undefined) return login;
  throw badOption(`the user "${given.user}" has no password`, 'Give it too.');
}

interface Place {
  readonly address: Address;
  readonly isEncrypted: boolean;
  readonly keyspace?: string;
  readonly login?: Login | undefined;
}

function parseNode(text: string): Place {
  if (!text.includes('://')) {
    return { address: asAddress(text.replace(/\/$/, '')), isEncrypted: false };
  }
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const shown = text.replace(/\/\/.*@/, '//…@');
  if (url === undefined || !/^rediss?:$/.test(url.protocol) || url.hostname === '') {
    throw badOption(`"${shown}" is not the URL of a node`, 'Write redis://127.0.0.1:7001.');
  }
  const login = loginOf(url, shown);
  if (!/^(\/[^/]*)?$/.test(url.pathname) || url.search !== '' || url.hash !== '') {
    const fix = 'Write redis://host:port, or redis://host:port/keyspace.';
    throw badOption(`"${shown}" says more than a node and a keyspace`, fix);
  }
  const address = asAddress(`${url.hostname}:${url.port || PORT_OF_REDIS}`);
  const keyspace = url.pathname.slice(1);
  const place = { address, login, isEncrypted: url.protocol === 'rediss:' };
  return keyspace === '' ? place : { ...place, keyspace };
}

function loginOf({ username, password }: URL, shown: string): Login | undefined {
  if (username === '' && password === '') return undefined;
  if (password === '') {
    const fix = 'Write redis://user:password@host.';
    throw badOption(`"${shown}" has a user without a password`, fix);
  }
  return { user: decodedPart(username) || DEFAULT_USER, password: decodedPart(password) };
}

/** Percent-decodes a user or password from a URL. Throws BAD_OPTION. */
export function decodedPart(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    const fix = 'Write % as %25, and other characters of the password that URLs reserve likewise.';
    throw badOption('the user or the password in the URL is not percent-encoded', fix);
  }
}

function badOption(message: string, fix: string): KvorumError {
  return new KvorumError('BAD_OPTION', message, fix);
}
