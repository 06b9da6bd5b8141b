// Signing in and out: no credential is a dead end, and a page offers only what its sign-in can do.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, withObserver } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const keys = join(newFolder(), "keys.json")
const key = (grant) => Program.run("key", "create", "--keys", keys, "--sign", "--grant", grant).trim()
const owner = key("*:*")
const stranger = key("read:other/")
const operator = key("admin:*")
const member = key("read,list:team/")
const almighty = Program.run("key", "create", "--keys", keys, "--grant", "admin:*", "--grant", "*:*").trim()
const FLAGS = ["--storage", "memory", "--keys", keys, "--admin-actions"]
const server = await withObserver(...FLAGS, "--anonymous", "read,append:guests/")
const REFUSED = { expected: /status of 40[0134]|another host: http:\/\/127\.0\.0\.1/ }

async function created(server, name) {
  const stream = new Stream(server, name)
  const headers = { authorization: `Bearer ${owner}`, "content-type": "text/plain" }
  assert.equal((await fetch(stream.url, { method: "PUT", headers, body: "for members" })).status, 201)
  return stream
}

const log = await created(server, "team/log")

async function signIn(page, credential) {
  await page.getByLabel("API key or token").fill(credential)
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Sign in" }).click()])
}

test("each refused credential leads back to the form, and a visitor can sign out", async () => {
  const page = await open(`${log.page}?offset=-1`, REFUSED)
  for (const [credential, problem] of [
    [stranger, "lacks the grant"],
    ["no key; at all", "This is no API key"],
  ]) {
    await signIn(page, credential)
    await page.getByRole("alert").getByText(problem).waitFor()
    await page.getByText("read:team/log").waitFor()
    if (credential === stranger) await everyLook(page, "sign-in-again")
  }
  await signIn(page, `Bearer ${owner}`)
  await page.getByText("for members").waitFor()
  assert.equal(page.url(), `${log.page}?offset=-1`)
  await page.getByRole("button", { name: "Sign out" }).click()
  await page.getByLabel("API key or token").waitFor()
  assert.deepEqual(await page.context().cookies(), [])
  assert.deepEqual(page.wrong, [])
})

test("a sign-out also ends the browser's other tabs", async () => {
  for (const [url, credential, content] of [
    [log.page, owner, "for members"],
    [server.admin, operator, "Healthy"],
  ]) {
    const page = await open(url, REFUSED)
    await signIn(page, credential)
    const other = await open(`${url}#main`, { context: page.context(), ...REFUSED })
    await other.getByText(content).waitFor()
    await page.getByRole("button", { name: "Sign out" }).click()
    await other.getByLabel("API key or token").waitFor()
  }
})

test("a server that conceals streams offers the form too", async () => {
  const concealing = await Program.server("--storage", "memory", "--keys", keys, "--conceal").start()
  const page = await open((await created(concealing, "team/log")).page, REFUSED)
  await signIn(page, stranger)
  await page.getByRole("alert").getByText("There is no such stream, or you may not know of it.").waitFor()
  await signIn(page, owner)
  await page.getByText("for members").waitFor()
})

test("one browser is signed in to both listeners, with different keys", async () => {
  const reader = await open(log.page, REFUSED)
  await signIn(reader, owner)
  const observer = await open(server.admin, { context: reader.context(), ...REFUSED })
  await observer.getByText("admin:*").waitFor()
  await signIn(observer, operator)
  await observer.getByText("Healthy").waitFor()
  await everyLook(observer, "observer-signed-in")
  await reader.reload()
  await reader.getByText("for members").waitFor()
  await observer.getByRole("button", { name: "Sign out" }).click()
  await observer.getByLabel("API key or token").waitFor()
  await reader.reload()
  await reader.getByText("for members").waitFor()
})

test("the observer's sign-out ends the access, although the same key is signed in to the streams", async () => {
  const reader = await open(log.page, REFUSED)
  await signIn(reader, almighty)
  const observer = await open(server.admin, { context: reader.context(), ...REFUSED })
  assert.equal(await observer.getByRole("alert").count(), 0)
  await signIn(observer, almighty)
  await observer.getByRole("button", { name: "Sign out" }).click()
  await observer.getByLabel("API key or token").waitFor()
  await reader.reload()
  await reader.getByText("for members").waitFor()
})

test("a key for a prefix lists the streams of that prefix, and no others", async () => {
  await created(server, "teams/secret")
  const page = await open(log.page, REFUSED)
  await signIn(page, member)
  await page.goto(server.url)
  await page.getByText("You may not list all streams").waitFor()
  await everyLook(page, "home-without-list")
  for (const [prefix, names] of [["team", []], ["team/", ["team/log"]]]) {
    await page.getByLabel("Name, or its beginning").fill(prefix)
    await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Search" }).click()])
    assert.deepEqual(await page.locator("tbody th").allTextContents(), names)
  }
  await everyLook(page, "home-of-prefix")
})

test("a sign-in gets no buttons and forms, unless everyone may use them", async () => {
  const page = await open(`${server.admin}streams/team/log`, REFUSED)
  await signIn(page, operator)
  await page.getByText("Your sign-in can only read.").waitFor()
  for (const path of ["streams/team/log", "tree", "retention", "log"]) {
    await page.goto(server.admin + path)
    assert.equal(await page.locator("main form").count(), 0, path)
  }
  await page.goto(log.page)
  await signIn(page, owner)
  for (const url of [log.page, new Stream(server, "missing").page]) {
    await page.goto(url)
    assert.equal(await page.locator("main form").count(), 0, url)
  }
  await page.goto((await created(server, "guests/book")).page)
  await page.getByLabel("Append text/plain").fill("hello")
  await page.keyboard.press("Control+Enter")
  await page.getByText(/^Appended: /).waitFor()
})

test("behind a proxy that adds the header, the observer's buttons work", async () => {
  const extraHTTPHeaders = { authorization: `Bearer ${operator}` }
  const page = await open(`${server.admin}streams/team/log`, { extraHTTPHeaders })
  await page.locator("summary", { hasText: "Kill and restart" }).click()
  await page.getByRole("button", { name: "Kill and restart" }).click()
  await page.getByRole("heading", { name: "Last crash" }).waitFor()
})

test("the QR code of a signed link warns of its credentials", async () => {
  const page = await open(Program.run("sign", "--key", owner, log.page).trim())
  await page.getByText("for members").waitFor()
  await page.getByRole("button", { name: "QR code" }).click()
  await page.getByText("It contains your credentials").waitFor()
})
