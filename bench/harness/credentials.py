"""A certificate and a JWT for one run of a server, made with `openssl`."""

import json
import time
from pathlib import Path

from tests.support import certificates
from tests.support.certificates import openssl
from tests.support.issuer import base64url, plain_signature

#: Of a coordinate of the curve P-256.
NUMBER_BYTES = 32
TOKEN_SECONDS = 3600


def make_certificate(folder: Path) -> tuple[Path, Path]:
    """Makes a key and its certificate in `folder`."""
    made = certificates.make_certificate(folder, "certificate", "127.0.0.1", is_leaf=True)
    return made.key.rename(folder / "key.pem"), made.path


def server_flags(folder: Path) -> list[str]:
    """Makes a key in `folder`. With these flags, a server needs TLS and a JWT signed with it."""
    key, certificate = make_certificate(folder)
    keys = folder / "jwks.json"
    point = openssl("pkey", "-in", key, "-pubout", "-outform", "DER")[-2 * NUMBER_BYTES :]
    x, y = base64url(point[:NUMBER_BYTES]), base64url(point[NUMBER_BYTES:])
    keys.write_text(json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "x": x, "y": y}]}))
    return [f"--tls-cert={certificate}", f"--tls-key={key}", "--auth", f"--jwt-keys={keys}"]


def client_flags(folder: Path, bucket: str) -> list[str]:
    """The flags with which `headwater bench` may write to `bucket` of that server."""
    now = int(time.time())
    scope = f"{bucket}:read,create,append,delete"
    claims = {"aud": "headwater", "sub": "bench", "scope": scope}
    parts = [{"alg": "ES256"}, {**claims, "iat": now, "exp": now + TOKEN_SECONDS}]
    text = ".".join(base64url(json.dumps(part, separators=(",", ":")).encode()) for part in parts)
    signature = openssl("dgst", "-sha256", "-sign", folder / "key.pem", data=text.encode())
    token = f"{text}.{base64url(plain_signature(signature))}"
    return [f"--ca={folder / 'certificate.pem'}", f"--auth=Bearer {token}"]
