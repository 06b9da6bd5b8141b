// The history of each chat in SQLite, with one row for each message. Replace this with your database.

import Database from "libsql"

const db = new Database(process.env.DATABASE ?? "chats.db")
db.exec("pragma busy_timeout = 10000")
db.exec(`create table if not exists messages (
  owner text, chat text, id text, place integer, message text, primary key (owner, chat, id))`)
const select = db.prepare("select message from messages where owner = ? and chat = ? order by place")
const upsert = db.prepare(`insert into messages values (?, ?, ?, ?, ?)
  on conflict do update set place = excluded.place, message = excluded.message`)
const removeOthers = db.prepare(`delete from messages
  where owner = ? and chat = ? and id not in (select value from json_each(?))`)

/** With a name of another shape, different users could share their rows. */
function keyOf(name) {
  if (name.length === 3 && name[0] === "users") return name.slice(1)
  throw new Error('This history needs names like ["users", owner, chat].')
}

export function load(name) {
  return select.all(...keyOf(name)).map((row) => JSON.parse(row.message))
}

// A connection runs one transaction at a time, so each waits for the previous one.
let previous = Promise.resolve()

export function update(name, change) {
  const result = previous.then(() => inTransaction(name, change))
  previous = result.catch(() => {})
  return result
}

async function inTransaction(name, change) {
  db.exec("begin immediate") // Locks out other processes.
  try {
    const messages = await change(load(name))
    if (messages) write(name, messages)
    db.exec("commit")
  } finally {
    if (db.inTransaction) db.exec("rollback")
  }
}

function write(name, messages) {
  const [owner, chat] = keyOf(name)
  removeOthers.run(owner, chat, JSON.stringify(messages.map(({ id }) => id)))
  for (const [place, message] of messages.entries()) upsert.run(owner, chat, message.id, place, JSON.stringify(message))
}
