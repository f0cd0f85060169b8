"""nginx as the ceiling of a bootstrap: it sends Headwater's response as a static file."""

from pathlib import Path

#: The path of the response, and the name of its file.
DOCUMENT = "document"
GZIP_MAGIC = b"\x1f\x8b"


def command(port: int, data: Path) -> list[str]:
    """Writes the settings beside `data`. There is one process, whose processor time is measured."""
    temporary = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    settings = data.parent / "nginx.conf"
    settings.write_text(f"""
        daemon off;
        master_process off;
        pid nginx.pid;
        events {{}}
        http {{
            {" ".join(f"{kind}_temp_path {kind};" for kind in temporary)}
            access_log off;
            sendfile on;
            tcp_nopush on;
            keepalive_requests 1000000000;
            gzip_static on;
            gzip_proxied any;
            server {{
                listen 127.0.0.1:{port};
                root "{data}";
            }}
        }}
    """)
    return ["nginx", "-e", "stderr", "-p", str(data.parent), "-c", str(settings)]


def name_by_coding(response: Path) -> None:
    """nginx sends a file with `Content-Encoding: gzip` if its name ends with `.gz`."""
    if response.read_bytes().startswith(GZIP_MAGIC):
        response.rename(response.with_suffix(".gz"))
