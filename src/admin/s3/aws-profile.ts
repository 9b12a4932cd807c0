// Reads the chosen profile from the shared files of the AWS command line:
//
//   ~/.aws/config                     ~/.aws/credentials
//   [profile shop]                    [shop]
//   services = local                  aws_access_key_id = …
//   [services local]
//   s3 =
//     endpoint_url = https://…        an indented setting, named `s3.endpoint_url` here
//
// Whatever is named but cannot be found or understood is an error, because the defaults would send
// a backup to AWS. The loader of the AWS SDK for JavaScript is not used for that reason: it takes
// an unreadable or UTF-16 file for an empty file, and skips the lines that it does not understand.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { badOption, messageOf } from '../../base/errors.ts';
import { readTextFile } from '../../config/text-file.ts';
import { errnoOf } from '../../host/node-disk-file.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** The settings of a section that have a value, by their names in lower case. */
export type Section = ReadonlyMap<string, string>;

export interface AwsProfile {
  readonly name: string;
  /** The settings of both files. The credentials file overrides the configuration file. */
  readonly settings: Section;
  readonly inCredentialsFile: Section;
  readonly inConfigFile: Section;
  /** The path of the configuration file, if AWS_CONFIG_FILE names a file that does not exist. */
  readonly missingConfigFile: string | undefined;
  /** Returns the `services` section that the profile refers to. Throws BAD_OPTION. */
  findServices(): Section;
}

type Sections = ReadonlyMap<string, Section>;

const EMPTY: Section = new Map();

/**
 * Throws BAD_OPTION if a file is damaged, or if a variable names a profile that does not exist. If
 * the profile `isOptional`, a file that no variable asks for may be out of this user's reach.
 */
export function readAwsProfile(env: Environment, { isOptional = false } = {}): AwsProfile {
  const variable = ['AWS_PROFILE', 'AWS_DEFAULT_PROFILE'].find((each) => env[each]);
  const name = (variable && env[variable]) ?? 'default';
  const configPath = expandPath(env.AWS_CONFIG_FILE || '~/.aws/config', env);
  const credentialsPath = expandPath(env.AWS_SHARED_CREDENTIALS_FILE || '~/.aws/credentials', env);
  const mayBeDenied = isOptional && variable === undefined;
  const config = readSections(configPath, mayBeDenied && !env.AWS_CONFIG_FILE);
  const credentials = readSections(
    credentialsPath,
    mayBeDenied && !env.AWS_SHARED_CREDENTIALS_FILE,
  );
  const inCredentialsFile = credentials?.get(name);
  const inConfigFile = config && findProfile(config, name);
  if (variable !== undefined && inCredentialsFile === undefined && inConfigFile === undefined) {
    throw badOption(
      `${variable} names the profile "${name}", which does not exist`,
      `Correct the name, or add [profile ${name}] to ${configPath} or [${name}] to ` +
        `${credentialsPath}.`,
    );
  }
  const settings = new Map([...(inConfigFile ?? EMPTY), ...(inCredentialsFile ?? EMPTY)]);
  return {
    name,
    settings,
    inCredentialsFile: inCredentialsFile ?? EMPTY,
    inConfigFile: inConfigFile ?? EMPTY,
    missingConfigFile: env.AWS_CONFIG_FILE && config === undefined ? configPath : undefined,
    findServices() {
      const wanted = settings.get('services');
      if (wanted === undefined) return EMPTY;
      const services = config?.get(`services ${wanted}`) ?? EMPTY;
      if (services.size > 0 && !services.has('s3') && !services.has('endpoint_url'))
        return services;
      const fault =
        services.size > 0 ? 'has a setting that is not indented' : 'is missing or empty';
      throw badOption(
        `the profile "${name}" refers to [services ${wanted}], which ${fault} in ${configPath}`,
        'That section needs the line "s3 =", and below it an indented "endpoint_url = URL".',
      );
    },
  };
}

/** The later of `[default]` and `[profile default]` counts. Other names may lack `profile` too. */
function findProfile(config: Sections, name: string): Section | undefined {
  const titles = name === 'default' ? [name, `profile ${name}`] : [`profile ${name}`];
  return config.get([...config.keys()].findLast((title) => titles.includes(title)) ?? name);
}

/** Expands `~` and variables, which no shell has done in a systemd unit or a container. */
function expandPath(path: string, env: Environment): string {
  const expanded = path.replaceAll(/\$(?:(\w+)|\{(\w+)\})/g, (whole, bare, braced) => {
    return env[bare ?? braced] ?? whole;
  });
  return /^~[/\\]/.test(expanded) ? join(env.HOME || findHome(), expanded.slice(2)) : expanded;
}

function findHome(): string {
  try {
    return homedir();
  } catch {
    // The user of a container may have no entry in /etc/passwd.
    return '/';
  }
}

/** Returns undefined if the file does not exist, or if access `mayBeDenied` and is denied. */
function readSections(path: string, mayBeDenied: boolean): Sections | undefined {
  try {
    return parseSections(readTextFile(path));
  } catch (error) {
    const errno = errnoOf(error);
    if (errno === 'ENOENT' || errno === 'ENOTDIR') return undefined;
    if (mayBeDenied && (errno === 'EACCES' || errno === 'EPERM')) return undefined;
    // The error for a wrong encoding quotes a line, which may contain the secret.
    const why = errno === 'BAD_OPTION' ? 'it is not UTF-8 text' : messageOf(error);
    const fix = 'Correct the file, or set AWS_SHARED_CREDENTIALS_FILE or AWS_CONFIG_FILE.';
    throw badOption(`cannot read ${path}: ${why}`, fix);
  }
}

/** Parses an INI file. Throws a SyntaxError, which quotes no line because of the secrets. */
export function parseSections(text: string): Sections {
  const sections = new Map<string, Map<string, string>>();
  let section: Map<string, string> | undefined;
  /** The last setting that is not part of another setting. */
  let outer: { name: string; value: string; indent: number } | undefined;
  for (const [index, line] of text.split('\n').entries()) {
    const fault = (what: string) => new SyntaxError(`line ${index + 1} ${what}`);
    const content = line.replace(/(^|\s)[#;].*/s, '').trim();
    if (content === '') continue;
    const [, header] = /^\[([^\]]+)\]/.exec(content) ?? [];
    if (header !== undefined) {
      const title = header.trim().replace(/^(profile|services)\s+(["']?)(.*)\2$/, '$1 $3');
      if (sections.has(title)) throw fault('repeats a section');
      section = new Map();
      sections.set(title, section);
      outer = undefined;
      continue;
    }
    if (section === undefined) throw fault('comes before the first [section]');
    const indent = line.search(/\S/);
    const parent = outer !== undefined && indent > outer.indent ? outer : undefined;
    const [, key, value = ''] = /^([\w.-]+)\s*[=:]\s*(.*)/s.exec(content) ?? [];
    if (key === undefined) {
      // A long value, such as that of credential_process, may continue on indented lines.
      if (parent?.value) continue;
      throw fault('is neither "[section]" nor "name = value"');
    }
    const isNested = parent?.value === '';
    const name = `${isNested ? `${parent.name}.` : ''}${key.toLowerCase()}`;
    if (section.has(name)) throw fault('repeats a setting');
    if (value !== '') section.set(name, value);
    if (!isNested) outer = { name, value, indent };
  }
  // All sections inherit the settings of [DEFAULT], which is not the profile [default].
  const inherited = sections.get('DEFAULT') ?? EMPTY;
  return new Map([...sections].map(([title, own]) => [title, new Map([...inherited, ...own])]));
}
