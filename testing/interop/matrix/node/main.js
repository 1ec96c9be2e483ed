// The adapter process for the Node.js clients: main.js kafkajs|platformatic BOOTSTRAP
// The protocol is described in ../python/remote.py.
import { createInterface } from 'node:readline'

import { Lacks, shown } from './contract.js'

const [name, bootstrap] = process.argv.slice(2)
const { NAME, VERSION, connect } = await import(`./${name}.js`)
const client = await connect(bootstrap)
const objects = []

const calls = {
  topic: r => client.topic(r.topic, r.partitions),
  read: r => client.read(r.topic, r.partitions, r.committed),
  committed: r => client.committed(r.group, r.topic, r.partitions),
  admin: r => client.admin(r.topic),
  producer: async r => { objects[r.id] = await client.producer({ ...r, txn: r.txn || undefined }) },
  member: async r => { objects[r.id] = await client.member(r.group, r.topic, r.protocol) },
  etl: async r => { objects[r.id] = await client.etl(r.group, r.topic, r.txn) },
  send: r => objects[r.id].send(r.topic, r.records),
  begin: r => objects[r.id].begin(),
  commit: r => objects[r.id].commit(),
  abort: r => objects[r.id].abort(),
  poll: r => objects[r.id].poll(),
  assigned: r => objects[r.id].assigned(),
  commitOffsets: r => objects[r.id].commit(),
  step: r => objects[r.id].step(r.topic, r.commits),
  close: r => objects[r.id].close()
}

async function respond (request) {
  try {
    return { value: await calls[request.call](request) }
  } catch (error) {
    if (error instanceof Lacks) {
      return { lacks: error.message }
    }
    console.error(error)
    return { error: String(error), fenced: client.fenced(error) }
  }
}

// The clients also throw from background tasks. Log that and let the scenario judge the outcome.
process.on('uncaughtException', error => console.error(error))

console.log(shown({ name: NAME, version: VERSION, codecs: client.codecs }))
for await (const line of createInterface({ input: process.stdin })) {
  console.log(shown(await respond(JSON.parse(line))))
}
process.exit(0)
