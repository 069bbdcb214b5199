/** Prints the HTTP status with which a server answers: `node host-fetch.js URL`. Sends the token of TASKD_SERVER. */
const [, token = ''] = /\/\/([^@]+)@/.exec(process.env['TASKD_SERVER'] ?? '') ?? [];
const { status } = await fetch(process.argv[2]!, { headers: { authorization: `Bearer ${token}` } });
process.stdout.write(`status: ${status}\n`);
