import { settingName } from '../../base/setting-names.js';
import type { Environment } from '../../runtime/process.js';
import { emptyProblem } from '../../text/typed-text.js';
import { refusalOf } from './setting-parsers.js';
import { type Command, type SettingName, settings, type Values } from './settings.js';
import { unknownVariables, withoutServiceLinks } from './variables.js';

export type Flags = Readonly<Partial<Record<SettingName, string>>>;

const names = Object.keys(settings) as SettingName[];

/** The settings that flags and environment variables give, each parsed on its own. A flag overrides its variable. */
export class GivenSettings {
  /** Lacks the invalid settings. */
  readonly values: Partial<Values> = {};
  readonly faults: string[] = [];
  readonly #given = new Map<SettingName, { readonly origin: string; readonly text: string }>();
  readonly #invalid = new Set<SettingName>();

  constructor(command: Command, flags: Flags, allVariables: Environment) {
    const environment = withoutServiceLinks(allVariables);
    for (const name of names) this.#take(name, command, flags[name], environment);
    this.#keepOne('port', 'listen', flags);
    this.#keepOne('adminPort', 'adminListen', flags);
    this.faults.push(...unknownVariables(environment));
    for (const name of names) if (this.has(name)) this.#parse(name);
  }

  /** True if the setting is given and not empty, even if it is invalid. */
  has(name: SettingName): boolean {
    return this.#given.has(name);
  }

  /** The settings that flags give. */
  get fromFlags(): SettingName[] {
    return names.filter((name) => this.has(name) && this.origin(name) !== settings[name].env);
  }

  /** The flag or the variable that gives the setting. */
  origin(name: SettingName): string {
    return this.#given.get(name)!.origin;
  }

  /** For example: `TASKD_PORT is "7400"`. */
  quote(name: SettingName): string {
    return `${this.origin(name)} is ${JSON.stringify(this.#given.get(name)!.text)}`;
  }

  /** An invalid setting is replaced by its default. Rules skip such settings, because that could cause false errors. */
  areValid(...names: SettingName[]): boolean {
    return !names.some((name) => this.#invalid.has(name));
  }

  #take(name: SettingName, command: Command, flag: string | undefined, environment: Environment): void {
    const { long, env, commands, standalone } = settings[name];
    const text = flag ?? environment[env];
    if (text === undefined) return;
    const origin = flag === undefined ? env : settingName(long);
    if (!commands.includes(command)) {
      // Ignore environment variables that don't apply to this command, because they may be meant for other servers in
      // the same environment. The exception is TASKD_JOIN: with `taskd standalone`, it is an error.
      const isMeant = flag !== undefined || (name === 'join' && text.trim() !== '');
      if (!isMeant || standalone !== 'refuses') return;
      this.faults.push(
        `${origin} is given, but "taskd standalone" runs all roles in a cluster of its own: leave it out, or start ` +
          'a member of another cluster with "taskd --role=…"',
      );
    } else if (text.trim() === '') {
      this.faults.push(`${origin} is ${JSON.stringify(text)}: ${emptyProblem}`);
      this.#invalid.add(name);
    } else this.#given.set(name, { origin, text });
  }

  /**
   * Both settings configure the same address. If one is given as a flag and the other as a variable, the flag wins.
   * Giving both as flags, or both as variables, is an error.
   */
  #keepOne(port: SettingName, address: SettingName, flags: Flags): void {
    if (!this.has(port) || !this.has(address)) return;
    if ((flags[port] === undefined) === (flags[address] === undefined)) {
      this.faults.push(`${this.quote(port)} and ${this.quote(address)}: both set the listen address; give only one`);
    } else this.#given.delete(flags[port] === undefined ? port : address);
  }

  #parse<Name extends SettingName>(name: Name): void {
    try {
      this.values[name] = settings[name].parse(this.#given.get(name)!.text);
    } catch (error) {
      this.faults.push(`${this.quote(name)}: ${refusalOf(error)}`);
      this.#invalid.add(name);
    }
  }
}
