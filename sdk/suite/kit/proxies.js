// nginx, Caddy and Traefik with their defaults, and with the files of `deploy`. Only their addresses,
// their own files and their calls home are configured.

import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, ROOT, freePort, newFolder } from "../../js/test/kit/index.mjs"

export const NGINX_FILES =
  "access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;"

/**
 * @type {Record<string, (address: string, target: string) => { flags: string, file: string, text:
 *   string }>}
 */
export const PROXIES = {
  nginx: (address, target) => ({
    flags: "-p . -e stderr -c",
    file: "nginx.conf",
    text: `daemon off; master_process off; pid pid; events {}
      http {
        ${NGINX_FILES}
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

/**
 * A file of `deploy` without TLS, before a target.
 * @param {string} file
 * @param {string} target
 */
const deployed = (file, target) =>
  readFileSync(join(ROOT, "deploy", file), "utf8")
    .replace("127.0.0.1:4437", new URL(target).host)
    .replaceAll("ssl_certificate", "# ssl_certificate")
    .replace(/tls: {}|\ntls:[^]*/g, "")

/** @type {typeof PROXIES} */
export const DEPLOYED = {
  "nginx of deploy": (address, target) => ({
    ...PROXIES.nginx(address, target),
    text: `daemon off; master_process off; pid pid; events {}
      http { ${NGINX_FILES} ${deployed("nginx.conf", target).replace("443 ssl http2", address)} }`,
  }),
  "caddy of deploy": (address, target) => ({
    ...PROXIES.caddy(address, target),
    text: deployed("Caddyfile", target)
      .replace("\n{\n", "\n{\nadmin off\n")
      .replace("\nstreams.example {", `\nhttp://${address} {\nbind 127.0.0.1`),
  }),
  "traefik of deploy": (address, target) => ({
    flags: PROXIES.traefik(address, target).flags.replaceAll(".web.", ".websecure."),
    file: "streamkeeper.yaml",
    text: deployed("traefik/streamkeeper.yaml", target).replace("`streams.example`", "`127.0.0.1`"),
  }),
}

/**
 * @param {string} name
 * @param {string} target the URL of an application or a server
 * @param {string} [probe] a path at which the target responds with success
 */
export async function startProxy(name, target, probe) {
  const port = await freePort()
  const cwd = newFolder()
  const { flags, file, text } = (PROXIES[name] ?? DEPLOYED[name])(`127.0.0.1:${port}`, target)
  writeFileSync(join(cwd, file), text)
  const env = { HOME: cwd, XDG_CONFIG_HOME: cwd, XDG_DATA_HOME: cwd }
  // Traefik listens before it knows its routes.
  const isReady = async () =>
    !probe || (await fetch(`http://127.0.0.1:${port}${probe}`, { headers: { "X-User": "ann" } })).ok
  return new Program([name.split(" ")[0], ...flags.split(" "), file], {
    port,
    cwd,
    env,
    isReady,
  }).start()
}

/**
 * A load balancer that gives each request to the next node, alive or not. A busy Node.js would
 * accept connections too slowly.
 * @param {Program[]} nodes
 */
export async function startBalancer(nodes) {
  const port = await freePort()
  const cwd = newFolder()
  const text = `daemon off; master_process off; pid pid; error_log stderr crit;
    events { worker_connections 8192; multi_accept on; }
    http {
      ${NGINX_FILES}
      upstream nodes { ${nodes.map(({ port }) => `server 127.0.0.1:${port} max_fails=0;`).join(" ")} keepalive 512; }
      proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $http_host; proxy_next_upstream off;
      proxy_request_buffering off; client_max_body_size 0;
      server { listen 127.0.0.1:${port} backlog=4096; location / { proxy_pass http://nodes; } }
    }`
  writeFileSync(join(cwd, "nginx.conf"), text)
  return new Program("nginx -p . -e stderr -c nginx.conf".split(" "), { port, cwd }).start()
}
