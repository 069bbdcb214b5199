import { background, cache, check, eventually, printed, sh, tokenPattern } from './shell.js';

/** A command that starts a program on the machine. */
type Machine = readonly string[];

const greet = `taskctl runs submit hello greet --args '{"name":"you"}' --wait`;
const stringIn = (output: string): string => /taskd:\/\/\S+/.exec(output)![0];
const asAdmin = (folder: string): string => `export TASKD_DATA=/var/lib/${folder} PATH=$PATH:/opt/taskd/bin`;

/** Boots systemd on a copy of the cached Debian, at the address 10.77.0.`host`. */
async function boot(name: string, host: number): Promise<Machine> {
  const folder = `/var/lib/machines/${name}`;
  await sh(`mkdir -p ${folder}/{root,upper,work}
    mount -t overlay -o lowerdir=${cache}/debian,upperdir=${folder}/upper,workdir=${folder}/work overlay ${folder}/root
    echo ${name} > ${folder}/root/etc/hostname
    cp -r . ${folder}/root/clone
    ip netns add ${name}
    ip link add to-${name} up master lan type veth peer eth0 netns ${name}
    ip -n ${name} address add 10.77.0.${host}/24 dev eth0
    ip -n ${name} link set eth0 up
    ip -n ${name} link set lo up`);
  const parent = background(
    name,
    `for group in /sys/fs/cgroup/{systemd,unified}/${name}; do mkdir $group; echo $$ > $group/cgroup.procs; done
    exec systemd-nspawn --directory ${folder}/root --machine ${name} --boot --register=no --keep-unit --link-journal=no \
      --console=passive --network-namespace-path /run/netns/${name} --rlimit RLIMIT_NOFILE=1024:$(ulimit -Hn)`,
  );
  const pid = await eventually(`pgrep --parent ${parent} --exact systemd`);
  const path = 'PATH=/usr/local/bin:/usr/sbin:/usr/bin';
  const machine = ['nsenter', '--target', pid, '--all', 'env', '-i', '--chdir=/clone', path, 'HOME=/root'];
  await eventually('systemctl is-active multi-user.target', machine);
  return machine;
}

async function shutDown(...machines: Machine[]): Promise<void> {
  const journals = await Promise.all(machines.map((each) => sh("journalctl --all --unit 'taskd*'", each)));
  // Zero-copy is not checked: these machines have their data on overlayfs, where taskd turns it off.
  check(!tokenPattern.test(journals.join()), 'no journal has a token');
  for (const each of machines) await sh("systemctl stop 'taskd*'", each);
  const failed = await Promise.all(
    machines.map((each) => sh("systemctl --failed --no-legend list-units 'taskd*'", each)),
  );
  check(failed.join('') === '', 'all units stop without a failure');
}

export async function checkSystemd(): Promise<void> {
  const [install, startServer, , startWorker] = printed('systemd');
  const [server, worker] = [await boot('server', 11), await boot('worker', 12)];
  const forWorkers = stringIn(await sh(`${install}${startServer}`, server));
  await sh(`TASKD_SERVER='${forWorkers}'\n${startWorker}`, worker);
  const works = async (): Promise<boolean> => (await sh(`${asAdmin('taskd')}; ${greet}`, server)).includes('hello you');
  check(await works(), "with the page's commands, a worker on another machine runs a job");
  await sh('systemctl kill --signal KILL taskd', server);
  await eventually(`${asAdmin('taskd')}; taskctl cluster health`, server);
  check(await works(), 'the server returns after kill -9');
  // A signal that arrives before Node.js runs ends the process, and may fail the reload. systemd must restart it.
  await sh('systemctl restart taskd; systemctl reload taskd || true', server);
  await eventually(`${asAdmin('taskd')}; taskctl cluster health`, server);
  check(await works(), 'the server runs after a reload during its start');
  await shutDown(worker, server);

  const [startNameServer, , startBroker] = printed('The roles on several machines');
  const third = await boot('third', 13);
  await sh('cd /var/lib/machines; for name in worker third; do cp -a server/root/opt/taskd $name/root/opt; done');
  const join = `TASKD_JOIN='${stringIn(await sh(startNameServer!, server))}'`;
  await sh(`${join}\n${startBroker}`, worker);
  await sh(`${join}\n${startBroker!.replaceAll('broker', 'scheduler')}`, third);
  await eventually(`${asAdmin('taskd-nameserver')}; taskctl runs submit hello greet; taskctl cluster health`, server);
  check(true, 'the roles on three machines accept a run, and are healthy');
  await shutDown(third, worker, server);
}
