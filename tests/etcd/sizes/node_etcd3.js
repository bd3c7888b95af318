// The driver of npm's etcd3; see driver.py.
const { on, once } = require('node:events');
const { createInterface } = require('node:readline');
const { noop } = require('cockatiel');
const { Etcd3 } = require('etcd3');

let client, responses;

const commands = {
  async connect(username, password) {
    client?.close();
    // By default, failures open a circuit breaker, which closes by the clock.
    const faultHandling = { global: noop, host: () => noop };
    client = new Etcd3({ hosts: process.env.KIT_ENDPOINT, auth: username && { username, password }, faultHandling });
    // It logs in at its first call.
    await client.get('any');
  },
  async put(key, size) {
    await client.put(key).value('v'.repeat(size));
  },
  get: async key => (await client.get(key).buffer()).length,
  delete: async prefix => (await client.delete().prefix(prefix)).deleted,
  async watch(prefix, revision) {
    const watcher = client.watch().prefix(prefix).startRevision(revision).watcher();
    responses = on(watcher, 'data');
    await once(watcher, 'connected');
  },
  async events(count) {
    const pairs = [];
    while (pairs.length < count) pairs.push(...(await responses.next()).value[0].events.map(it => it.kv));
    const keys = new Set(pairs.map(it => String(it.key)));
    return `${keys.size} keys, ${pairs.reduce((sum, it) => sum + it.value.length, 0)} bytes`;
  },
  async renew(ID) {
    const stream = await client.leaseClient.leaseKeepAlive();
    stream.end({ ID });
    return (await once(stream, 'data'))[0].TTL;
  },
};

(async () => {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, ...words] = line.split(' ');
    console.log(String((await commands[name](...words).catch(it => `${it.constructor.name} ${it.message}`)) ?? 'ok'));
  }
  process.exit();
})();
