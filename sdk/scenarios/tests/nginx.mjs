// A real nginx, whose HTTP port redirects to its HTTPS port.

import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { createServer } from "node:net"
import { tmpdir } from "node:os"
import { delimiter, join } from "node:path"
import { ROOT_KEY, until } from "./context.mjs"

export const NGINX = [...process.env.PATH.split(delimiter), "/usr/sbin"]
  .map((folder) => join(folder, "nginx"))
  .find(existsSync)

const MAX_STARTS = 3

const home = mkdtempSync(join(tmpdir(), "headwater-nginx-"))
process.on("exit", () => rmSync(home, { recursive: true }))

/** Makes the certificate of nginx, and returns the variables with which a driver trusts it. */
export function newCertificate() {
  if (!NGINX) return {}
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
  const openssl = (words) =>
    execFileSync("openssl", `${request} ${words}`.split(/\s+/), { cwd: home, stdio: "pipe" })
  openssl("-subj /CN=authority -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign")
  openssl(`-subj /CN=nginx -keyout nginx.key -out nginx.pem -CA ca.pem -CAkey ca.key
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE`)
  const file = join(home, "ca.pem")
  return { NODE_EXTRA_CA_CERTS: file, SSL_CERT_FILE: file, STREAM_CA: file }
}

/** Clients drop their credential at the redirect, so nginx adds one, as if there were no `--auth`. */
const configuration = (plain, secure, upstream) => `
  daemon off; master_process off; pid nginx.pid; events {}
  http {
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
    uwsgi_temp_path .; scgi_temp_path .;
    server {
      listen 127.0.0.1:${plain};
      add_header Access-Control-Allow-Origin *;
      add_header Access-Control-Allow-Methods *;
      add_header Access-Control-Allow-Headers $http_access_control_request_headers;
      if ($request_method = OPTIONS) { return 204; }
      return 301 https://127.0.0.1:${secure}$request_uri;
    }
    server {
      listen 127.0.0.1:${secure} ssl;
      ssl_certificate nginx.pem; ssl_certificate_key nginx.key;
      location / {
        proxy_pass ${upstream}; proxy_http_version 1.1;
        proxy_set_header Authorization "Bearer ${ROOT_KEY}";
      }
    }
  }`

async function freePorts() {
  const sockets = [createServer(), createServer()]
  await Promise.all(sockets.map((socket) => once(socket.listen(0, "127.0.0.1"), "listening")))
  const ports = sockets.map((socket) => socket.address().port)
  await Promise.all(sockets.map((socket) => once(socket.close(), "close")))
  return ports
}

/** Tries again if another program has taken one of the ports. */
export async function startNginx(t, upstream) {
  for (let attempt = 0; attempt < MAX_STARTS; attempt++) {
    const [plain, secure] = await freePorts()
    writeFileSync(join(home, "nginx.conf"), configuration(plain, secure, upstream))
    const args = ["-p", home, "-c", "nginx.conf", "-e", "stderr"]
    const nginx = spawn(NGINX, args, { stdio: ["ignore", "ignore", "inherit"] })
    t.after(() => nginx.kill("SIGKILL"))
    await until(() => existsSync(join(home, "nginx.pid")) || nginx.exitCode !== null)
    if (nginx.exitCode !== null) continue
    return { url: `http://127.0.0.1:${plain}`, target: `https://127.0.0.1:${secure}` }
  }
  throw new Error("nginx does not start")
}
