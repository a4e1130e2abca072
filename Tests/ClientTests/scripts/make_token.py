"""Makes a key and a token that it has signed, as a company's login server would.

    make_token.py FOLDER

FOLDER gets `oauth.jwks`, which the brokers read, and `oauth.token`, which says that its owner is
`robot`. `expired.token` says the same, but has ended an hour ago.
"""

import base64
import json
import pathlib
import subprocess
import sys
import time


def openssl(*arguments, data=None):
    return subprocess.run(["openssl", *arguments], input=data, check=True, capture_output=True).stdout


def coded(data):
    """Base64 as tokens have it."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def main():
    folder = pathlib.Path(sys.argv[1])
    key = folder / "oauth.key"
    openssl("genrsa", "-out", str(key), "2048")
    modulus = openssl("rsa", "-in", str(key), "-noout", "-modulus").decode().strip()
    number = bytes.fromhex(modulus.removeprefix("Modulus="))
    public = {"kty": "RSA", "kid": "one", "alg": "RS256", "use": "sig", "e": "AQAB"}
    (folder / "oauth.jwks").write_text(json.dumps({"keys": [{**public, "n": coded(number)}]}))
    now = int(time.time())
    for name, end in (("oauth", now + 3600), ("expired", now - 3600)):
        claims = {
            "iss": "https://login.example",
            "aud": "martlet",
            "sub": "robot",
            "iat": end - 3600,
            "exp": end,
        }
        parts = [{"alg": "RS256", "typ": "JWT", "kid": "one"}, claims]
        text = ".".join(coded(json.dumps(part).encode()) for part in parts)
        signature = openssl("dgst", "-sha256", "-sign", str(key), data=text.encode())
        (folder / f"{name}.token").write_text(f"{text}.{coded(signature)}")


main()
