"""TLS certificates, which `openssl` makes."""

import subprocess
from pathlib import Path
from typing import NamedTuple

EC = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("rsa:2048",)


class Certificate(NamedTuple):
    path: Path
    key: Path


def openssl(*words: str | Path, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout


def make_certificate(
    folder: Path,
    name: str,
    host: str | None = None,
    *,
    issuer: str | None = None,
    is_leaf: bool = False,
    key_type: tuple[str, ...] = EC,
    common_name: str | None = None,
) -> Certificate:
    """Writes NAME.pem and NAME.key. `issuer` is the name of an earlier certificate in `folder`.

    Without an issuer, the certificate is self-signed, and a CA unless `is_leaf` is set.
    """
    made = Certificate(folder / f"{name}.pem", folder / f"{name}.key")
    options = ["-subj", f"/CN={common_name or name}", "-newkey", *key_type]
    if host:
        options += ["-addext", f"subjectAltName={'IP' if host[0].isdigit() else 'DNS'}:{host}"]
    if issuer:
        options += ["-CA", f"{folder}/{issuer}.pem", "-CAkey", f"{folder}/{issuer}.key"]
    if issuer or is_leaf:
        options += ["-addext", "basicConstraints=critical,CA:FALSE"]
    openssl("req", "-x509", "-nodes", *options, "-keyout", made.key, "-out", made.path)
    return made
