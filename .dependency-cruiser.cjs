'use strict';
/** The layers of src/, and what each may import. `npm run lint` checks these rules, for imports of types too. */

const net = ['net/wire', 'net/transport', 'net/rpc'];
const storage = ['storage/batch', 'storage/log', 'storage/raft', 'storage/state-machine'];
const roles = ['roles/nameserver', 'roles/broker', 'roles/scheduler'];
/** What the library and the roles both build on. */
const shared = ['link', 'discovery', 'model', ...net, 'storage/batch', 'timer', 'runtime', 'base'];
const library = ['client', 'worker', ...shared, 'runtime/node'];
/** Matches every module of Node.js. Only the outer layers may use clocks, files and sockets without a seam. */
const node = 'node:.*';

/**
 * For each layer: the other layers, single files, packages and modules of Node.js that it may import. A layer is a
 * folder with its subfolders, except those that are layers themselves.
 */
const layers = {
  'programs/taskd': {
    layers: [
      'programs',
      'programs/hosting',
      'admin',
      'gateway',
      'processors',
      'text',
      'server',
      ...roles,
      ...library,
      ...storage,
      'follow',
    ],
    packages: ['commander', 'pino', 'pino-pretty', 'zod', 'koffi', node],
  },
  'programs/taskctl': {
    layers: ['programs', 'admin', 'processors', 'text', 'server', 'roles/broker', ...library, ...storage],
    packages: ['commander', 'lossless-json', 'ical.js', '@rgrove/parse-xml', node],
  },
  'programs/server-thread': {
    layers: ['programs/hosting', 'server', 'embedded', 'runtime', 'runtime/node', 'base'],
    packages: [node],
  },
  'programs/kit-server': {
    layers: ['admin', 'text', 'worker/testing', 'roles/scheduler', ...library],
    packages: [node],
  },
  'programs/hosting': { layers: ['admin', 'text', 'server', ...roles, ...shared, 'runtime/node'], packages: [node] },
  programs: { layers: ['text', 'follow', 'runtime/node', 'base'], packages: ['commander', 'picomatch', node] },
  admin: {
    layers: ['text', ...library, 'storage/log'],
    packages: ['zod', 'lossless-json', 'prom-client', 'nodemailer', 'openid-client', 'jose', node],
  },
  'admin/console': {
    files: ['model/setting-catalogue.ts', 'text/chinese-reasons.ts', 'text/chinese-messages.ts'],
    layers: ['timer', 'base'],
    packages: ['preact', 'cronstrue', 'lossless-json', 'uplot'],
  },
  gateway: { layers: ['processors', 'text', ...library], packages: [node] },
  processors: { layers: ['text', ...library], packages: ['zod', 'lossless-json', '@exodus/bytes', node] },
  text: { layers: library, packages: ['zod', 'yaml', 'lossless-json', 'string-width', '@exodus/bytes', node] },

  server: {
    files: ['text/encoding.ts'],
    layers: [...roles, ...shared, ...storage, 'runtime/node'],
    packages: ['@platformatic/kafka', '@aws-sdk/client-s3', '@peculiar/x509', 'reflect-metadata', 'jose', node],
  },
  'roles/nameserver': { layers: ['model', ...net, 'timer', 'runtime', 'base'] },
  'roles/broker': { layers: [...shared, ...storage] },
  'roles/scheduler': { layers: [...shared, 'storage/state-machine'] },

  'worker/testing': { layers: ['roles/scheduler', ...library] },
  worker: { layers: ['worker/testing', 'client', 'embedded', ...shared, 'follow', 'runtime/node'] },
  embedded: { layers: ['model', 'runtime/node', 'base'], packages: [node] },
  client: { layers: [...shared, 'runtime/node'], packages: ['node:stream'] },
  link: { layers: [...shared, 'runtime/node'] },
  discovery: { layers: ['model', ...net, 'timer', 'runtime', 'runtime/node', 'base'] },
  model: {
    layers: ['net/wire', 'timer', 'runtime', 'runtime/node', 'base'],
    packages: ['node:buffer', 'node:crypto', 'node:util'],
  },

  'net/rpc': { layers: ['net/transport', 'net/wire', 'runtime', 'base'] },
  'net/transport': { layers: ['net/wire', 'runtime', 'base'] },
  'net/wire': { layers: ['runtime', 'base'], packages: ['protobufjs'] },
  'storage/state-machine': { files: ['model/releases.ts'], layers: ['storage/batch', 'runtime', 'base'] },
  'storage/raft': { layers: ['runtime', 'base'] },
  'storage/log': { files: ['model/releases.ts'], layers: ['storage/batch', 'runtime', 'base'] },
  'storage/batch': { layers: ['base'] },

  follow: { layers: ['runtime', 'runtime/node', 'base'] },
  timer: { layers: ['runtime', 'base'], packages: ['cron-parser'] },
  'runtime/sim': { layers: ['runtime', 'runtime/node', 'base'] },
  'runtime/node': {
    layers: ['runtime', 'base'],
    packages: ['koffi', '@opentelemetry/api', 'http-proxy-agent', 'https-proxy-agent', node],
  },
  runtime: { layers: ['base'], packages: ['node:path'] },
  base: { layers: [], packages: ['node:crypto', 'node:util', 'node:zlib'] },
};

/**
 * The folders of the scheduler's core, lowest first, by layer. A folder imports only from those before it. '' stands for the
 * files of the layer itself. src/roles/scheduler/README.md says what each layer may do.
 */
const coreLayers = {
  containers: [''],
  formats: [''],
  // biome-ignore format: a list of words
  tables: [
    'log', 'runs', 'journals', 'submissions', 'apps', 'jobs', 'tasks', 'observer', 'relations', 'deadlines', 'ended',
    'gates', 'budgets', '',
  ],
  derived: [''],
  replay: ['waiting', 'steps', 'runs', 'creation', 'jobs', 'apps', 'erasure', 'audit', 'records', ''],
  checkpoints: [''],
  // biome-ignore format: a list of words
  owner: [
    'timers', 'sessions', 'routing', 'decisions', 'avoidance', 'leases', 'budgets', 'shared', 'holds', 'dispatch', 'runs',
    'jobs', 'tasks', '',
  ],
  queries: [''],
};
const core = '^src/roles/scheduler/core/';
const coreFolders = Object.entries(coreLayers)
  .flatMap(([layer, folders]) => folders.map((folder) => (folder === '' ? `${layer}/` : `${layer}/${folder}/`)))
  .concat('');
const inCoreFolder = (folder) => `${core}${folder}[^/]+$`;

const coreRules = [
  ...coreFolders.map((folder, i) => ({
    name: `core/${folder}-imports-only-from-lower-folders`,
    from: { path: inCoreFolder(folder) },
    to: { path: core, pathNot: coreFolders.slice(0, i + 1).map(inCoreFolder) },
  })),
  { name: 'folder-of-the-core-is-in-no-layer', from: { path: core, pathNot: coreFolders.map(inCoreFolder) }, to: {} },
  {
    name: 'the-core-imports-no-driver',
    from: { path: core },
    to: { path: '^src/roles/scheduler/', pathNot: core },
  },
  {
    // The owner makes runs READY when their time has come, and asks the replayer what a record has settled.
    name: 'the-owner-imports-no-machine-of-replay',
    from: { path: `${core}owner/` },
    to: { path: `${core}(replay|checkpoints)/`, pathNot: `${core}replay/(waiting/run-waiting|replayer)\\.ts$` },
  },
  { name: 'queries-import-no-replay', from: { path: `${core}queries/` }, to: { path: `${core}(replay|checkpoints)/` } },
];

const names = Object.keys(layers);

function layerPath(name) {
  const inner = names.filter((other) => other.startsWith(`${name}/`)).map((other) => `(?!${other}/)`);
  return `^src/${inner.join('')}${name}/`;
}

/** dependency-cruiser names the modules of Node.js without their prefix. */
const packagePath = (name) =>
  name === node
    ? '^(?!src/|node_modules/)'
    : name.startsWith('node:')
      ? `^${name.slice(5)}$`
      : `^node_modules/${name}/`;

module.exports = {
  forbidden: [
    ...Object.entries(layers).map(([name, { layers: below, packages = [], files = [] }]) => ({
      name: `imports-of-${name}`,
      severity: 'error',
      from: { path: layerPath(name) },
      to: {
        pathNot: [
          ...[name, ...below].map(layerPath),
          ...packages.map(packagePath),
          ...files.map((file) => `^src/${file}$`),
        ],
      },
    })),
    ...coreRules.map((rule) => ({ ...rule, severity: 'error' })),
    {
      name: 'only-taskd/testing-loads-the-scheduler',
      severity: 'error',
      from: { pathNot: '^src/(worker/testing[./]|programs/kit-server/)' },
      to: { path: '^src/worker/testing[./]' },
    },
    { name: 'folder-is-in-no-layer', severity: 'error', from: { pathNot: names.map(layerPath) }, to: {} },
    { name: 'import-cycle', severity: 'error', from: {}, to: { circular: true } },
    { name: 'import-not-found', severity: 'error', from: {}, to: { couldNotResolve: true } },
  ],
  options: {
    tsPreCompilationDeps: true,
    doNotFollow: { path: 'node_modules' },
    exclude: { path: '^src/.*/generated/' },
    enhancedResolveOptions: { exportsFields: ['exports'], conditionNames: ['import', 'node', 'default'] },
  },
};
