// nginx, Caddy and Traefik with their defaults. Only their files and their calls home are configured.

import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, freePort, newFolder } from "./programs.js"

/** @type {Record<string, (address: string, target: string) => { flags: string, file: string, text: string }>} */
export const PROXIES = {
  nginx: (address, target) => ({
    flags: "-p . -e stderr -c",
    file: "nginx.conf",
    text: `daemon off; master_process off; pid pid; events {}
      http {
        access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;
        server { listen ${address}; location / { proxy_pass ${target}; } }
      }`,
  }),
  caddy: (address, target) => ({
    flags: "run --config",
    file: "Caddyfile",
    text: `{\nadmin off\n}\nhttp://${address} {\nbind 127.0.0.1\nreverse_proxy ${target}\n}`,
  }),
  traefik: (address, target) => ({
    flags: `--global.checkNewVersion=false --global.sendAnonymousUsage=false --entryPoints.web.address=${address} --providers.file.filename`,
    file: "routes.toml",
    text: `http.routers.app = { rule = "PathPrefix(\`/\`)", service = "app" }
      [[http.services.app.loadBalancer.servers]]
      url = "${target}"`,
  }),
}

/** @param {string} name @param {string} target the URL of an application */
export async function startProxy(name, target) {
  const [port, cwd] = [await freePort(), newFolder()]
  const { flags, file, text } = PROXIES[name](`127.0.0.1:${port}`, target)
  writeFileSync(join(cwd, file), text)
  const env = { HOME: cwd, XDG_CONFIG_HOME: cwd, XDG_DATA_HOME: cwd }
  // Traefik listens before it knows its routes.
  const isReady = async () => (await fetch(`http://127.0.0.1:${port}/chats/none`, { headers: { "X-User": "ann" } })).ok
  return new Program([name, ...flags.split(" "), file], { port, cwd, env, isReady }).start()
}
