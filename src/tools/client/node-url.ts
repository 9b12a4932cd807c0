// Parses node addresses: `127.0.0.1:7001`, or a URL as Redis clients accept it, with the keyspace
// as its path: `redis://127.0.0.1:7001/siblings`. The HTTP address of a node is accepted in the
// same forms. A URL with unsupported parts is rejected, because ignoring them could send writes to
// the wrong destination.

import { badOption } from '../../base/errors.ts';
import { type Address, asAddress } from '../../base/ids.ts';

export interface Destination {
  readonly addresses: readonly Address[];
  /** Name or number of the keyspace; undefined if none is given. */
  readonly keyspace: string | undefined;
  /** Whether connections use TLS (`rediss://` or `https://`). */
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

const DEFAULT_PORTS = new Map([
  ['redis:', 6379],
  ['rediss:', 6379],
  ['http:', 80],
  ['https:', 443],
]);

/**
 * Parses the addresses, keyspace and credentials in `nodes`. `keyspace` is the keyspace given
 * outside the URLs. Throws BAD_OPTION.
 */
export function parseDestination(
  nodes: readonly string[],
  keyspace: string | undefined,
  credentials: Partial<Login> = {},
): Destination {
  const parsed = nodes.map(parseNode);
  const keyspaces = new Set([keyspace, ...parsed.map((node) => node.keyspace)]);
  keyspaces.delete(undefined);
  if (keyspaces.size > 1) {
    const why = `conflicting keyspaces: ${[...keyspaces].join(' and ')}`;
    throw badOption(why, 'Specify only one keyspace, in the URL or as an option.');
  }
  const [chosen] = keyspaces;
  const isEncrypted = parsed.some((node) => node.isEncrypted);
  if (isEncrypted && !parsed.every((node) => node.isEncrypted)) {
    const why = 'some node URLs use TLS and others do not';
    throw badOption(why, 'Use rediss://host:port for every node.');
  }
  const addresses = parsed.map(({ address }) => address);
  return { addresses, keyspace: chosen, isEncrypted, login: resolveLogin(parsed, credentials) };
}

/**
 * Returns the credentials for all nodes, from their URLs or given separately. Throws BAD_OPTION if
 * they differ.
 */
function resolveLogin(
  parsedNodes: readonly ParsedNode[],
  credentials: Partial<Login>,
): Login | undefined {
  const { user = DEFAULT_USER, password } = credentials;
  const own = password === undefined ? undefined : { user, password };
  const all = parsedNodes.flatMap(({ login }) => login ?? []);
  const login = own ?? all[0];
  const differs = all.some((each) => {
    return each.user !== login?.user || each.password !== login.password;
  });
  if (differs) {
    throw badOption(
      'conflicting users or passwords were specified',
      'Specify only one user and password, in the URLs or as options.',
    );
  }
  if (login !== undefined || credentials.user === undefined) return login;
  throw badOption(
    `the user "${credentials.user}" has no password`,
    'Specify the password as well.',
  );
}

interface ParsedNode {
  readonly address: Address;
  readonly isEncrypted: boolean;
  readonly keyspace?: string;
  readonly login?: Login | undefined;
}

function parseNode(text: string): ParsedNode {
  if (!/[@/]/.test(text)) return { address: asAddress(text), isEncrypted: false };
  const whole = text.includes('://') ? text : `redis://${text}`;
  const url = URL.canParse(whole) ? new URL(whole) : undefined;
  const shown = withoutLogin(text);
  if (url === undefined || !DEFAULT_PORTS.has(url.protocol) || url.hostname === '') {
    throw badOption(
      `"${shown}" is not the URL of a node`,
      'Use a URL such as redis://127.0.0.1:7001.',
    );
  }
  if (url.username !== '' && url.password === '') {
    throw badOption(`"${shown}" has a user without a password`, 'Use redis://user:password@host.');
  }
  const login = parseLogin(url);
  if (!/^(\/[^/]*)?$/.test(url.pathname) || url.search !== '' || url.hash !== '') {
    const fix = 'Use redis://host:port or redis://host:port/keyspace.';
    throw badOption(`"${shown}" contains more than a node address and a keyspace`, fix);
  }
  const address = asAddress(`${url.hostname}:${url.port || DEFAULT_PORTS.get(url.protocol)}`);
  const keyspace = url.pathname.slice(1);
  const node = { address, login, isEncrypted: /^(rediss|https):/.test(url.protocol) };
  return keyspace === '' ? node : { ...node, keyspace };
}

/** Returns the credentials in a URL, or undefined if it has none. Throws BAD_OPTION. */
export function parseLogin({ username, password }: URL): Login | undefined {
  if (username === '' && password === '') return undefined;
  return { user: decodeUrlPart(username) || DEFAULT_USER, password: decodeUrlPart(password) };
}

/** Returns the URL with its user and password masked, for display. */
export function withoutLogin(url: string): string {
  return url.replace(/^([a-z]+:\/\/)?.*@/is, '$1…@');
}

/** Percent-decodes a user or password from a URL. Throws BAD_OPTION. */
function decodeUrlPart(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    const fix =
      'Encode % as %25, and percent-encode all other reserved characters in the password.';
    throw badOption('the user or the password in the URL is not percent-encoded', fix);
  }
}
