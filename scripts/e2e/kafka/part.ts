import { join } from 'node:path';
import { Program, root } from '../../support/programs.js';
import type { KafkaView } from './kafka-view.js';
import type { LocalKafka } from './local-kafka.js';

export function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** One part of `npm run e2e -- kafka`: its processes and its verdict. Its name is the prefix of its topics. */
export class Part {
  readonly name: string;
  readonly kafka: LocalKafka;
  readonly view: KafkaView;
  readonly folder: string;
  isRight = true;
  readonly #programs: Program[] = [];

  constructor(name: string, kafka: LocalKafka, view: KafkaView, parentFolder: string) {
    this.name = name;
    this.kafka = kafka;
    this.view = view;
    this.folder = join(parentFolder, name);
  }

  /** The last lines of the latest processes, to explain a failure. */
  get lastOutput(): string {
    return this.#programs
      .slice(-4)
      .flatMap(({ name, lastLines }) => lastLines.slice(-8).map((line) => `${name}: ${line}`))
      .join('\n');
  }

  /** Prints a finding. A wrong one fails the part. */
  check(isRight: boolean, finding: string): void {
    this.isRight &&= isRight;
    say(`${isRight ? 'ok   ' : 'WRONG'} ${finding}`);
  }

  /** Starts `taskd`, and doesn't wait until it is ready. */
  taskd(name: string, argv: readonly string[]): Program {
    const program = new Program(name, join(root, 'bin', 'taskd.cjs'), argv);
    this.#programs.push(program);
    return program;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.stop('SIGKILL')));
  }
}
