/** Rejects command lines in which a flag has an invalid value, or would silently get a wrong one. */
import { type Command, InvalidArgumentError, type Option } from 'commander';
import { InputError } from '../text/input-error.js';

type Gather = (text: string, before: never) => unknown;
const gatherers = new WeakSet<object>();
/** Matches the placeholders, such as `<list>`, which show that a flag takes a comma-separated list. */
const listFlag: RegExp = /<(?:list|rates|roles|terms|.*,.*)>/;

/**
 * Marks `parse` as the parser of a flag that may be repeated. Commander calls `parse` once per value and passes the
 * previous result as the second argument.
 */
export function gathering<T extends Gather>(parse: T): T {
  gatherers.add(parse);
  return parse;
}

export function isGathering({ parseArg }: Option): boolean {
  return parseArg !== undefined && gatherers.has(parseArg);
}

/**
 * Reports a usage error for two mistakes that Commander would accept:
 * - A flag without a value, for example because a shell variable is unset. With `--key --header a=b`, the key would be
 *   `--header`.
 * - A flag that is given twice. With `--state dead --state ready`, only the last value would count. `mayRepeat` returns
 *   true for flags that may be given twice.
 *
 * Also makes Commander report a parser's `InputError` as a usage error that names the flag. Call this before `parse`.
 */
export function checkFlags(program: Command, argv: readonly string[], mayRepeat: (option: Option) => boolean): void {
  checkWords(program, argv, mayRepeat);
  reportInputErrors(program);
}

function reportInputErrors(command: Command): void {
  for (const each of [...command.options, ...command.registeredArguments]) {
    const parse = each.parseArg as ((text: string, before: unknown) => unknown) | undefined;
    if (parse === undefined) continue;
    each.argParser((text: string, before: unknown) => {
      try {
        return parse(text, before);
      } catch (error) {
        throw error instanceof InputError ? new InvalidArgumentError(error.message) : error;
      }
    });
  }
  for (const each of command.commands) reportInputErrors(each);
}

function checkWords(program: Command, argv: readonly string[], mayRepeat: (option: Option) => boolean): void {
  let command = program;
  const given = new Map<Option, string>();
  for (let at = 0; at < argv.length; at++) {
    const [word, next] = [argv[at]!, argv[at + 1]];
    if (word === '--') return;
    if (!word.startsWith('-')) {
      command = command.commands.find((each) => each.name() === word || each.aliases().includes(word)) ?? command;
      continue;
    }
    const [flag, ...rest] = word.split('=');
    const option = optionOf(command, flag!);
    if (option === undefined || option.isBoolean() || option.negate) continue;
    let text = rest.join('=');
    if (rest.length === 0) {
      if (next === undefined || (option.optional && next.startsWith('-'))) continue;
      if (next.startsWith('--') && (next === '--' || optionOf(command, next.split('=', 1)[0]!) !== undefined)) {
        const remedy = `is a variable empty? If ${next} is the value, write ${flag}=${next}`;
        command.error(`error: ${flag} has no value, because ${next} follows it: ${remedy}`);
      }
      text = next;
      at++;
    }
    const before = given.get(option);
    if (before !== undefined && before !== text && !mayRepeat(option)) {
      const [one, two] = [JSON.stringify(before), JSON.stringify(text)];
      const hint = listFlag.test(option.flags) ? ', with commas between the values' : '';
      command.error(`error: ${flag} is given twice, as ${one} and as ${two}: give it once${hint}`);
    }
    given.set(option, text);
  }
}

function optionOf(command: Command, flag: string): Option | undefined {
  for (let each: Command | null = command; each !== null; each = each.parent) {
    const option = each.options.find(({ long, short }) => long === flag || short === flag);
    if (option !== undefined) return option;
  }
  return undefined;
}
