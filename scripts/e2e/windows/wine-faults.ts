/** Where Wine 8 differs from Windows. These tests are not skipped: they run in Wine, and must pass on a real Windows. */
export interface WineFault {
  readonly what: string;
  /** The body of an async function that returns true if Wine has the fault. It gets `fs`, `net` and `once`. */
  readonly proof: string;
  /** The tests that fail through it, each as `FILE: NAME`. */
  readonly tests: readonly string[];
}

export const wineFaults: readonly WineFault[] = [
  {
    what: 'TCP keep-alive before a connect fails, and so does fetch. The suite runs without keep-alive.',
    proof: `const server = net.createServer((socket) => socket.on('data', () => socket.end('HTTP/1.1 204 \\r\\n\\r\\n')));
      await once(server.listen(0, '127.0.0.1'), 'listening');
      return fetch('http://127.0.0.1:' + server.address().port).then(() => false, ({ cause }) => cause.code === 'UNKNOWN');`,
    tests: [],
  },
  {
    what: 'A second server can listen on a named pipe, so a data folder is not locked.',
    proof: `const listen = () => once(net.createServer().listen('//./pipe/proof'), 'listening');
      await listen();
      return listen().then(() => true, () => false);`,
    tests: [
      "test/roles/broker/artifacts-broker.test.ts: the role artifacts serves only artifacts, and leaves a broker's folder usable > it holds the lock",
      'test/roles/broker/broker.test.ts: a second broker on the same folder is refused, until the first one has stopped',
      'test/runtime/node/node-seams.test.ts: files > files: a folder can be locked only once',
      'test/server/server.test.ts: a second server on the same folder is refused',
      'test/storage/log/log-store.test.ts: a data folder in use is refused until it is released',
    ],
  },
  {
    what: "A file's creation time follows its last change. The suite runs without creation times.",
    proof: `fs.writeFileSync('file', '');
      fs.utimesSync('file', 1000, 1000);
      return fs.statSync('file').birthtimeMs === 1000000;`,
    tests: [
      'test/follow/follower.test.ts: a new file with the same name and content is read from its beginning, while the follower is away',
    ],
  },
  {
    what: 'A junction cannot be made.',
    proof: `fs.mkdirSync('folder');
      return fs.promises.symlink('folder', 'link', 'junction').then(() => false, ({ code }) => code === 'ENOTSUP');`,
    tests: [
      "test/e2e/readme.test.ts: the README's example runs, and taskctl finds its job",
      'test/scripts/cached.test.ts: a folder is filled once for its inputs, and stays where it was filled',
      'test/scripts/cached.test.ts: a failed fill leaves nothing, and two at once agree on one folder',
      'test/scripts/cached.test.ts: a fill removes what was not used for a month',
    ],
  },
];
