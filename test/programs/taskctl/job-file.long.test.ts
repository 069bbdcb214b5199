import { spawnSync } from 'node:child_process';
import { yamlValuesMax } from '../../../src/text/yaml-document.js';
import t from '../../support/tap.js';

t.test('a large JSON file fits into a small heap, and YAML is refused before it fills it', async (t) => {
  const program = `
    import { parseJobFile } from "${new URL('../../../src/programs/taskctl/job-file.js', import.meta.url)}";
    const json = '{"app":"a","name":"b","processor":"p","arguments":[' + '[0.5],'.repeat(${yamlValuesMax}) + '1]}';
    console.log(parseJobFile(json, "f")[0].job.arguments.length);
    try { parseJobFile("- " + json, "f"); } catch (error) { console.log(error.message); }`;
  const { stdout } = spawnSync(process.execPath, ['--max-old-space-size=400', '--input-type=module', '-e', program]);
  t.match(String(stdout), new RegExp(`^${6 * yamlValuesMax + 3}\nf has more than ${yamlValuesMax} values`));
});
