import { InputError } from './input-error.js';

/**
 * Parses a typed regular expression. The flag `u` makes the forms of grep and Perl an error, such as `[[:digit:]]` and
 * `\A`. Without it, JavaScript would read them as plain characters.
 */
export function parseRegExp(text: string): RegExp {
  if (/^\/.+\/[a-z]*$/.test(text)) {
    throw new InputError('leave out the slashes around the expression; for a literal /, write [/].');
  }
  // JavaScript accepts these two, but as plain characters.
  if (/\\\{\d+(,\d*)?\\\}|\[:[a-z]+:\]/.test(text)) {
    throw new InputError(
      'this is the syntax of grep: write {4} for \\{4\\}, and \\d or [a-z] for a class such as [:digit:].',
    );
  }
  try {
    return new RegExp(text, 'u');
  } catch (error) {
    const hint = 'escape a literal ], { or }, but not a character such as -, : or #';
    throw new InputError(`${(error as Error).message}; use the syntax of JavaScript with the flag u: ${hint}.`);
  }
}
