// Reads the chosen profile from ~/.aws/config and ~/.aws/credentials, like the AWS command line.
//
// The AWS SDK takes an unknown profile, or an unreadable or UTF-16 file, for an empty profile, and
// skips the lines that it does not understand. Its defaults would then send a backup to AWS instead
// of the user's own storage. So it reads the files only for roles, SSO and programs.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { loadSharedConfigFiles } from '@smithy/core/config';
import { badOption, messageOf } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { readTextFile } from '../../config/text-file.ts';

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
  /** Rejects with BAD_OPTION if the SDK would misread the profile or one of its source profiles. */
  checkSdkAgrees(): Promise<void>;
}

type Sections = ReadonlyMap<string, Section>;

const EMPTY: Section = new Map();

/**
 * Throws BAD_OPTION if a file is damaged, or if a variable names a profile that does not
 * exist. If the profile `isOptional`, a file that no variable asks for may be out of this user's
 * reach.
 */
export function loadAwsProfile(env: Environment, { isOptional = false } = {}): AwsProfile {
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
  const inConfigFile = findProfile(config, name);
  const inCredentialsFile = credentials?.get(name);
  if (variable !== undefined && inConfigFile === undefined && inCredentialsFile === undefined) {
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
  const settingsOf = (profile: string): Section =>
    new Map([...(findProfile(config, profile) ?? EMPTY), ...(credentials?.get(profile) ?? EMPTY)]);
  const settings = settingsOf(name);
  return {
    name,
    files,
    settings,
    inCredentialsFile: inCredentialsFile ?? EMPTY,
    inConfigFile: inConfigFile ?? EMPTY,
    checkSdkAgrees: () => checkSdkAgrees(files, name, settingsOf),
    missingConfigFile: env.AWS_CONFIG_FILE && config === undefined ? configPath : undefined,
    findServices: () => findServices(config, { name, settings, configPath }),
  };
}

/** Returns the section to which the profile's setting `services` refers. Throws BAD_OPTION. */
function findServices(
  config: Sections | undefined,
  { configPath, name, settings }: { configPath: string; name: string; settings: Section },
): Section {
  const wanted = settings.get('services');
  if (wanted === undefined) return EMPTY;
  const services = config?.get(`services ${wanted}`) ?? EMPTY;
  if (services.size > 0 && !services.has('s3') && !services.has('endpoint_url')) return services;
  const fault = services.size > 0 ? 'has a setting that is not indented' : 'is missing or empty';
  throw badOption(
    `the profile "${name}" refers to [services ${wanted}], which ${fault} in ${configPath}`,
    'That section needs the line "s3 =", and below it an indented "endpoint_url = URL".',
  );
}

/**
 * Returns the section of a profile, whose title may lack the word `profile`. If a file has both
 * `[default]` and `[profile default]`, the later one counts.
 */
function findProfile(config: Sections | undefined, name: string): Section | undefined {
  const titles = name === 'default' ? [name, `profile ${name}`] : [`profile ${name}`];
  return config?.get([...config.keys()].findLast((title) => titles.includes(title)) ?? name);
}

async function checkSdkAgrees(
  files: AwsProfile['files'],
  name: string,
  settingsOf: (profile: string) => Section,
): Promise<void> {
  const { configFile, credentialsFile } = await loadSharedConfigFiles(files);
  const profiles = new Set([name]);
  for (const profile of profiles) {
    const understood = { ...configFile[profile], ...credentialsFile[profile] };
    for (const [setting, value] of settingsOf(profile)) {
      if (setting === 'source_profile') profiles.add(value);
      if (understood[setting] === value) continue;
      throw badOption(
        `the AWS SDK, which obtains the credentials, cannot read ${setting} of "${profile}"`,
        'Save the files as UTF-8, and write "name = value" in one line, with the name in lower ' +
          'case, below [profile NAME]. NAME may have letters, digits and _-@+.%:/.',
      );
    }
  }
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
    const fix = 'Correct the file, or set AWS_SHARED_CREDENTIALS_FILE or AWS_CONFIG_FILE.';
    throw badOption(`cannot read ${path}: ${messageOf(error)}`, fix);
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
    // No name begins with a hyphen, so `--account=shop` is an argument and not a setting.
    const [, key, value = ''] = /^([\w.][\w.-]*)\s*[=:]\s*(.*)/s.exec(content) ?? [];
    if (key === undefined) {
      // A long value, such as that of credential_process, may continue on indented lines.
      if (parent?.name === 'credential_process')
        section.set(parent.name, `${section.get(parent.name)}\n${content}`);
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
