"""An issuer of JWTs, with a key that `openssl` makes and uses."""

import base64
import json
import pathlib
import time
from collections.abc import Mapping

from tests.support.certificates import openssl


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def plain_signature(der: bytes) -> bytes:
    """OpenSSL writes a DER sequence of two integers. A JWT has them in 32 bytes each."""
    first_end = 4 + der[3]
    numbers = der[4:first_end], der[first_end + 2 :]
    return b"".join(int.from_bytes(it, "big").to_bytes(32, "big") for it in numbers)


class Issuer:
    """Signs with RS256 or ES256. `key_set` is its JWK set, as text."""

    def __init__(self, folder: str | pathlib.Path, algorithm: str = "RS256") -> None:
        self.algorithm, self.key = algorithm, pathlib.Path(folder, f"{algorithm}.pem")
        if algorithm == "RS256":
            openssl("genrsa", "-out", self.key, "2048")
            modulus = openssl("rsa", "-in", self.key, "-noout", "-modulus").split(b"=")[1]
            public = {"kty": "RSA", "n": base64url(bytes.fromhex(modulus.decode())), "e": "AQAB"}
        else:
            openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", self.key)
            point = openssl("pkey", "-in", self.key, "-pubout", "-outform", "DER")[-64:]
            x, y = base64url(point[:32]), base64url(point[32:])
            public = {"kty": "EC", "crv": "P-256", "x": x, "y": y}
        self.key_set = json.dumps({"keys": [{**public, "kid": "1", "use": "sig"}]})

    def sign(self, claims: Mapping[str, object]) -> str:
        """Adds `iat` and `exp`. Call it after a start: a JWT must not be older than its bucket."""
        now = int(time.time())
        header = {"alg": self.algorithm, "typ": "JWT", "kid": "1"}
        parts = header, {"iat": now, "exp": now + 3600, **claims}
        message = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        signature = openssl("dgst", "-sha256", "-sign", self.key, data=message.encode())
        if self.algorithm == "ES256":
            signature = plain_signature(signature)
        return f"{message}.{base64url(signature)}"
