"""The reverse proxies of docs/proxies.md as processes, each with its block of that page."""

import os
import pathlib
import re
import shutil
import subprocess

from tests.support.certificates import RSA, make_certificate
from tests.support.server import eventually, listens

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/proxies.md").read_text()
PATH = f"{os.environ['PATH']}:/usr/sbin:{ROOT}/.cache/stock/bin"
HOST = "streams.example.com"
CERTIFICATES = "/etc/ssl/headwater"
UPSTREAM = 4437
GUARD_SECONDS = 60
#: The language of each proxy's block.
LANGUAGES = {
    "nginx": "nginx",
    "haproxy": "haproxy",
    "caddy": "caddyfile",
    "traefik": "yaml",
    "apache2": "apache",
}


def is_installed(name):
    return shutil.which(name, path=PATH) is not None


def install_certificate(folder, host=HOST):
    """Writes the files that the blocks name, with a self-signed certificate."""
    certificate, key = make_certificate(folder, "cert", host, key_type=RSA, common_name=host)
    (folder / "both.pem").write_bytes(certificate.read_bytes() + key.read_bytes())
    key.rename(folder / "key.pem")


class Proxy:
    """A proxy in front of port 4437, with the certificate in `folder`."""

    def __init__(self, name, folder, host=HOST, port=443):
        self.folder = folder
        self.port = port
        page = re.sub(r"\b443\b", str(port), PAGE).replace(HOST, host)
        page = page.replace(CERTIFICATES, str(folder))
        (text,) = re.findall(rf"^```{LANGUAGES[name]}\n(.*?)^```$", page, re.M | re.S)
        config = folder / f"{name}.{LANGUAGES[name]}"
        config.write_text(getattr(self, f"around_{name}")(text))
        arguments = {
            "nginx": ["-p", folder, "-c", config],
            "haproxy": ["-db", "-f", config],
            "caddy": ["run", "--config", config, "--adapter", "caddyfile"],
            "traefik": [
                *re.findall(r"`(--entryPoints[^`]+)`", page),
                f"--providers.file.filename={config}",
                "--global.checkNewVersion=false",
            ],
            "apache2": ["-DFOREGROUND", "-f", config],
        }[name]
        self.log_path = folder / f"{name}.log"
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(
                [shutil.which(name, path=PATH), *arguments],
                stdout=log,
                stderr=log,
                env={"PATH": PATH, "HOME": str(folder), "XDG_DATA_HOME": str(folder)},
            )
        eventually(f"{name} listens", GUARD_SECONDS, self.listens)

    # What stands around the block on a machine where the proxy is installed.

    def around_nginx(self, text):
        return f"""
            daemon off; pid {self.folder}/nginx.pid; error_log stderr warn;
            events {{ worker_connections 1024; }}
            http {{
                access_log off;
                client_body_temp_path {self.folder}/body; proxy_temp_path {self.folder}/proxy;
                fastcgi_temp_path {self.folder}/fastcgi; uwsgi_temp_path {self.folder}/uwsgi;
                scgi_temp_path {self.folder}/scgi;
                {text}
            }}"""

    def around_haproxy(self, text):
        return f"global\n    maxconn 1000\n{text}"

    def around_caddy(self, text):
        # Nobody who gives certificates is in this network.
        options = f"{{\n https_port {self.port}\n skip_install_trust\n admin off\n}}\n"
        tls = f"\ntls {self.folder}/cert.pem {self.folder}/key.pem\n"
        return options + text.replace("\n", tls, 1)

    def around_traefik(self, text):
        return text

    def around_apache2(self, text):
        names = ["mpm_event", "authz_core", "headers", "http2", "proxy", "proxy_http", "ssl"]
        modules = "".join(
            f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n" for name in names
        )
        return f"""{modules}
            ServerRoot {self.folder}
            ServerName localhost
            PidFile {self.folder}/apache.pid
            DefaultRuntimeDir {self.folder}
            Mutex file:{self.folder}
            ErrorLog /dev/stderr
            User www-data
            Group www-data
            # More than there are tails: when all work, idle connections are closed.
            StartServers 2
            ThreadLimit 200
            ThreadsPerChild 200
            MaxRequestWorkers 400
            MaxSpareThreads 400
            Listen {self.port}
            {text}"""

    def listens(self):
        assert self.process.poll() is None, self.told()
        return listens(self.port)

    def told(self):
        return self.log_path.read_text(errors="replace")[-2000:]

    def stop(self):
        self.process.terminate()
        self.process.wait(GUARD_SECONDS)
