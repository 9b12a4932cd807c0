// Loads the chosen profile from ~/.aws/config and ~/.aws/credentials through the AWS SDK.
//
// The SDK takes an unknown profile or an unreadable file for an empty profile, and skips the lines
// that it does not understand. Its defaults would then send a backup to AWS instead of the user's
// own storage, so these mistakes are rejected here.

import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { loadSharedConfigFiles } from '@smithy/core/config';
import { badOption, messageOf } from '../../base/errors.ts';
import { errnoOf } from '../../host/node-disk-file.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** The settings of a section by name. An indented setting has a name like `s3.region`. */
export type Section = ReadonlyMap<string, string>;

export interface AwsProfile {
  readonly name: string;
  /** The options with which the SDK reads the same files. */
  readonly files: { filepath: string; configFilepath: string; ignoreCache: true };
  /** The settings of both files. The credentials file overrides the configuration file. */
  readonly settings: Section;
  readonly inCredentialsFile: Section;
  readonly inConfigFile: Section;
  /** The path of the configuration file, if AWS_CONFIG_FILE names a file that does not exist. */
  readonly missingConfigFile: string | undefined;
  /** Returns the `services` section that the profile refers to. Throws BAD_OPTION. */
  findServices(): Section;
}

/**
 * Rejects with BAD_OPTION if a file is damaged, or if a variable names a profile that does not
 * exist. If the profile `isOptional`, a file that no variable asks for may be out of this user's
 * reach.
 */
export async function loadAwsProfile(
  env: Environment,
  { isOptional = false } = {},
): Promise<AwsProfile> {
  const variable = ['AWS_PROFILE', 'AWS_DEFAULT_PROFILE'].find((each) => env[each]);
  const name = (variable && env[variable]) ?? 'default';
  const configPath = expandPath(env.AWS_CONFIG_FILE || '~/.aws/config', env);
  const credentialsPath = expandPath(env.AWS_SHARED_CREDENTIALS_FILE || '~/.aws/credentials', env);
  const mayBeDenied = isOptional && variable === undefined;
  const config = checkFile(configPath, mayBeDenied && !env.AWS_CONFIG_FILE);
  const credentials = checkFile(credentialsPath, mayBeDenied && !env.AWS_SHARED_CREDENTIALS_FILE);
  if (!/^[\w@+.%:/-]+$/.test(name)) {
    const why = `the AWS SDK cannot read a profile with the name "${name}"`;
    throw badOption(why, 'Use only letters, digits and _-@+.%:/ in the name.');
  }
  const isInConfig = config?.has(name === 'default' ? name : `profile ${name}`);
  if (!isInConfig && config?.has(name)) {
    throw badOption(`[${name}] in ${configPath} is not a profile`, `Write [profile ${name}].`);
  }
  if (variable !== undefined && !isInConfig && !credentials?.has(name)) {
    throw badOption(
      `${variable} names the profile "${name}", which does not exist`,
      `Correct the name, or add [profile ${name}] to ${configPath} or [${name}] to ` +
        `${credentialsPath}.`,
    );
  }
  const files = {
    filepath: credentialsPath,
    configFilepath: configPath,
    ignoreCache: true,
  } as const;
  const { configFile, credentialsFile } = await loadSharedConfigFiles(files);
  const inConfigFile = toSection(configFile[name]);
  const inCredentialsFile = toSection(credentialsFile[name]);
  const settings = new Map([...inConfigFile, ...inCredentialsFile]);
  return {
    name,
    files,
    settings,
    inCredentialsFile,
    inConfigFile,
    missingConfigFile: env.AWS_CONFIG_FILE && config === undefined ? configPath : undefined,
    findServices() {
      const wanted = settings.get('services');
      if (wanted === undefined) return new Map();
      const services = toSection(configFile[`services.${wanted}`]);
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

function toSection(settings: object = {}): Section {
  const section = new Map(Object.entries(settings));
  const ignored = [...section.keys()].find((name) => name !== name.toLowerCase());
  if (ignored === undefined) return section;
  throw badOption(`the AWS profile has the setting ${ignored}`, 'Write its name in lower case.');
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

/**
 * Returns the titles of the file's sections. Returns undefined if the file does not exist, or if
 * access `mayBeDenied` and is denied.
 */
function checkFile(path: string, mayBeDenied: boolean): Set<string> | undefined {
  try {
    return checkSyntax(readFileSync(path, 'utf8'));
  } catch (error) {
    const errno = errnoOf(error);
    if (errno === 'ENOENT' || errno === 'ENOTDIR') return undefined;
    if (mayBeDenied && (errno === 'EACCES' || errno === 'EPERM')) return undefined;
    const fix = 'Correct the file, or set AWS_SHARED_CREDENTIALS_FILE or AWS_CONFIG_FILE.';
    throw badOption(`cannot read ${path}: ${messageOf(error)}`, fix);
  }
}

/** Returns the titles of the sections. Throws a SyntaxError, which quotes no secret. */
export function checkSyntax(text: string): Set<string> {
  const titles = new Set<string>();
  const names = new Set<string>();
  for (const [index, line] of text.split('\n').entries()) {
    const fault = (what: string) => new SyntaxError(`line ${index + 1} ${what}`);
    if (line.includes('\0')) throw fault('is not UTF-8 text');
    const content = line.replace(/(^|\s)[#;].*/s, '').trim();
    if (content === '') continue;
    const [, header] = /^\[(\S+(?: \S+)*)\]$/.exec(content) ?? [];
    if (header !== undefined) {
      const title = header.replaceAll(/["']/g, '').replace(/^profile default$/, 'default');
      if (title === 'DEFAULT') throw fault('is [DEFAULT], whose settings no profile inherits');
      if (titles.has(title)) throw fault('repeats a section');
      titles.add(title);
      names.clear();
      continue;
    }
    if (titles.size === 0) throw fault('comes before the first [section]');
    const [, name, value] = /^([\w.-]+)\s*=(.*)/s.exec(content) ?? [];
    if (name === undefined) throw fault('is neither "[section]" nor "name = value"');
    if (/^\s/.test(line)) {
      if (value === '') throw fault('is indented and has no value');
      continue;
    }
    if (names.has(name)) throw fault('repeats a setting');
    names.add(name);
  }
  return titles;
}
