#!/usr/bin/env python3
"""Restores a disk from the END repository that holds this script. See README.txt."""

import argparse
import functools
import json
import pathlib
import re
import subprocess
import sys
import tempfile

REPOSITORY = pathlib.Path(__file__).resolve().parent
BLOCK, PAGE, FAN_OUT = 65536, 12288, 256


def plain(path):
    """The content of a file of the repository, without its encryption."""
    data = path.read_bytes()
    if not data.startswith(b"age-encryption.org/"):
        return data
    if options.key is None:
        sys.exit("This repository is encrypted: give its recovery file, or a file with its key, as --key.")
    with tempfile.NamedTemporaryFile("w") as key:
        key.write(identity(options.key))
        key.flush()
        age = ["age", "--decrypt", "--identity", key.name]
        return subprocess.run(age, input=data, stdout=subprocess.PIPE, check=True).stdout


@functools.lru_cache
def identity(path):
    """The key itself, which a recovery file has among other lines."""
    found = re.search(r"AGE-SECRET-KEY-1\w+", pathlib.Path(path).read_text())
    return found[0] if found else sys.exit(f"{path} has no key: a key begins with AGE-SECRET-KEY-1.")


@functools.lru_cache(maxsize=16)
def unpacked(folder, pack):
    """All slots of a pack, one after the other. zstd checks each of them."""
    data = plain(REPOSITORY / folder / pack)
    return subprocess.run(["zstd", "-dc"], input=data, stdout=subprocess.PIPE, check=True).stdout


def slot(folder, size, place):
    number = int.from_bytes(place[12:], "big")
    return unpacked(folder, place[:12].hex())[number * size : (number + 1) * size]


def entries(page):
    """Hash and place of each block or page that a page names; None if that is all zeros."""
    for index in range(FAN_OUT):
        digest = page[index * 32 : index * 32 + 32]
        place = page[8192 + index * 16 : 8192 + index * 16 + 16]
        yield place if any(digest) else None


def restore(backup, target):
    blocks = backup["sizeBytes"] // BLOCK
    levels, pages = 1, -(-blocks // FAN_OUT)
    while pages > 1:
        levels, pages = levels + 1, -(-pages // FAN_OUT)

    def walk(place, level, first):
        for index, lower in enumerate(entries(slot("pages", PAGE, place))):
            at = first + index * FAN_OUT ** (level - 1)
            if lower is not None and level > 1:
                walk(lower, level - 1, at)
            elif lower is not None:
                target.seek(at * BLOCK)
                target.write(slot("blocks", BLOCK, lower))

    target.truncate(backup["sizeBytes"])
    if any(bytes.fromhex(backup["top"]["hash"])):
        walk(bytes.fromhex(backup["top"]["place"]), levels, 0)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--key", help="the recovery file, or a file with its key")
parser.add_argument("digest", nargs="?", default="", help="digest of the backup, or its first digits")
parser.add_argument("file", nargs="?", help="file to write")
options = parser.parse_args()

backups = []
for path in sorted(REPOSITORY.glob(f"archives/{options.digest}*/*")):
    # Names with "~" are locks.
    if "~" not in path.name:
        try:
            backups.append(json.loads(plain(path)))
        except (ValueError, subprocess.CalledProcessError):
            print(path, "cannot be read", file=sys.stderr)
if options.file is None:
    for backup in sorted(backups, key=lambda backup: backup["snapshot"]["takenMs"]):
        volume, snapshot = backup["volume"]["name"], backup["snapshot"]
        print(backup["score"], volume, snapshot["name"], backup["sizeBytes"], "bytes")
elif len({backup["score"] for backup in backups}) != 1:
    sys.exit(f"{len(backups)} backups have a digest that begins with {options.digest}.")
elif pathlib.Path(options.file).exists():
    sys.exit(f"{options.file} exists: choose another name.")
else:
    with open(options.file, "xb") as image:
        restore(backups[0], image)
