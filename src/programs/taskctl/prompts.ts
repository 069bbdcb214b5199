import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';

/** Asks at the terminal. Resolves with '' if the input ends. */
export function ask(question: string): Promise<string> {
  const lines = createInterface({ input: process.stdin, output: process.stderr, historySize: 0 });
  return new Promise((resolve) => {
    let answer: string | undefined;
    lines.question(question, (line) => {
      answer = line;
      lines.close();
    });
    // Ctrl-C closes the interface too.
    lines.once('close', () => {
      if (answer === undefined) process.stderr.write('\n');
      resolve(answer ?? '');
    });
  });
}

/** Like `ask`, but doesn't show what is typed. */
export function askSecret(question: string): Promise<string> {
  const output = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output, terminal: true, historySize: 0 });
  process.stderr.write(question);
  return new Promise((resolve) => {
    let answer = '';
    lines.once('line', (line) => {
      answer = line;
      lines.close();
    });
    // Ctrl-C closes the interface too.
    lines.once('close', () => {
      process.stderr.write('\n');
      resolve(answer);
    });
  });
}
