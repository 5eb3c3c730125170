"""Storage keys, and what somebody finds who has a profile's folder."""

from base64 import b32encode, b64encode, urlsafe_b64encode

KEY, OTHER_KEY = bytes(range(32)), bytes(range(1, 33))


def files_of(folder):
    """Return the content of each file outside the lock."""
    found = {one.relative_to(folder).as_posix(): one for one in folder.rglob("*") if one.is_file()}
    return {name: one.read_bytes() for name, one in found.items() if not name.startswith("lock")}


def spellings(secret):
    """Yield the forms of a secret, also as part of a longer text in base 64 or 32."""
    yield from (secret, secret.hex().encode(), secret.hex().upper().encode())
    for start in range(5):
        part = secret[start : start + 15]
        yield from (b64encode(part), urlsafe_b64encode(part), b32encode(part), b32encode(part).lower())


def revealing(folder, *secrets):
    """Return the names of the files that hold one of the secrets."""
    forms = {form for secret in secrets for form in spellings(secret)}
    return sorted(name for name, data in files_of(folder).items() if any(form in data for form in forms))
