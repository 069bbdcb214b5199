/** Shortens the error texts of runs for display. The console uses this too, so it imports nothing from Node.js. */

/** Removes the stack trace from an error text of Node.js, Java or Python. */
export function withoutStack(error: string): string {
  if (!error.startsWith('Traceback (most recent call last):')) return error.split(/\n[ \t]+at /, 1)[0]!;
  // Python prints the exception after the indented frames.
  const lines = error.trimEnd().split('\n');
  return lines.slice(lines.findLastIndex((line) => line.startsWith('  ')) + 1).join('\n') || error;
}

const pythonHeading = /^( {2}\+ Exception Group )?Traceback \(most recent call last\):/;

/** The one line of an error text that names the error. That is the first, except in a traceback of Python. */
export function errorLine(error: string): string {
  const first = error.split('\n', 1)[0]!;
  if (!pythonHeading.test(first)) return first;
  // Each cause has its own traceback, and the raised exception has the last. A group's lines have a margin.
  const lines = error.split('\n');
  const last = lines.slice(lines.findLastIndex((line) => pythonHeading.test(line)) + 1);
  return last.map((line) => line.replace(/^ {2}\| /, '')).find((line) => /^\S/.test(line)) ?? first;
}
