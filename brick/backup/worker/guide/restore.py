#!/usr/bin/env -S python3 -I
"""Restores a disk from an END repository. See README.txt."""

import sys

# Without -I, Python would load modules that somebody has put beside this script.
if not sys.flags.isolated:
    sys.exit("Run this script with `python3 -I`, after comparing it with the recovery file.")

import argparse
import functools
import hmac
import json
import os
import pathlib
import re
import subprocess

BLOCK, PAGE, FAN_OUT, PIECE, TAG = 65536, 12288, 256, 65536, 16
AGE, PLAIN = b"age-encryption.org/v1\n", b"endisk-plain/v1\n"


class Damaged(Exception):
    """An object is missing, or is not what END stored."""


@functools.cache
def identity():
    try:
        found = re.search(rb"AGE-SECRET-KEY-1[0-9A-Z]{58}", pathlib.Path(options.key).read_bytes().upper())
    except OSError as why:
        sys.exit(f"{options.key} cannot be read: {why.strerror}.")
    return found[0] if found else sys.exit(f"{options.key} has no AGE-SECRET-KEY-1...")


def mac(purpose, name, data=b""):
    key = hmac.digest(identity(), f"endisk {purpose} 1".encode(), "sha256")
    return hmac.digest(key, name.encode() + b"\n" + data, "sha256")[:TAG]


def files(pattern):
    """The files of the objects whose names match. A file's name ends in a MAC of the object's."""
    for path in sorted(options.repository.glob(pattern + "." + "[0-9a-f]" * 16)):
        name, signature = path.relative_to(options.repository).as_posix().rsplit(".", 1)
        if path.is_file() and (options.key is None or signature == mac("names", name).hex()[:16]):
            yield name, path


def run(program, data, **more):
    try:
        done = subprocess.run(program, input=data, stdout=subprocess.PIPE, **more)
    except FileNotFoundError:
        sys.exit(f"The program {program[0]} is missing: install it.")
    if done.returncode != 0:
        raise Damaged(f"{program[0]} cannot read it")
    return done.stdout


def decrypted(name, data):
    """The nonce after age's header is a MAC of that header, which age itself does not know."""
    if options.key is None:
        sys.exit("This repository is encrypted: give its recovery file as --key.")
    if data[168:184] != mac("objects", name, data[:168]):
        raise Damaged("it was not stored by END")
    key = os.memfd_create("key")
    with open(key, "wb") as file:
        file.write(identity())
        file.flush()
        return run(["age", "--decrypt", "--identity", f"/proc/self/fd/{key}"], data, pass_fds=[key])


def untagged(name, data):
    head, starts = data[:32], range(32, len(data), PIECE + TAG)
    pieces = []
    for number, start in enumerate(starts):
        piece = data[start : start + PIECE + TAG]
        nonce = number.to_bytes(11, "big") + bytes([number == len(starts) - 1])
        if options.key is not None and piece[-TAG:] != mac("objects", name, head + nonce + piece[:-TAG]):
            raise Damaged("it was changed")
        pieces.append(piece[:-TAG])
    return b"".join(pieces)


def content(name):
    """The content of an object, checked and decrypted."""
    try:
        for _, path in files(name):
            data = path.read_bytes()
            if data.startswith(AGE) or data.startswith(PLAIN):
                return decrypted(name, data) if data.startswith(AGE) else untagged(name, data)
        raise Damaged("it is missing")
    except Damaged as why:
        raise Damaged(f"{name} is damaged: {why}") from None


@functools.lru_cache(maxsize=16)
def unpacked(name):
    """All slots of a pack, one after the other."""
    return run(["zstd", "-dc"], content(name))


def slot(folder, size, place):
    name, number = f"{folder}/{place[:12].hex()}", int.from_bytes(place[12:], "big")
    data = unpacked(name)[number * size : (number + 1) * size]
    # Zeros are never stored. A prune puts them in the place of what it removes from a pack.
    if len(data) != size or data == bytes(size):
        raise Damaged(f"{name} no longer has slot {number}")
    return data


def places(page):
    """The place of each block or page that a page lists; None if that is all zeros."""
    for index in range(FAN_OUT):
        place = page[8192 + index * 16 : 8192 + index * 16 + 16]
        yield place if any(page[index * 32 : index * 32 + 32]) else None


def restore(backup, target):
    blocks = backup["sizeBytes"] // BLOCK
    levels, pages = 1, -(-blocks // FAN_OUT)
    while pages > 1:
        levels, pages = levels + 1, -(-pages // FAN_OUT)

    def walk(place, level, first):
        for index, lower in enumerate(places(slot("pages", PAGE, place))):
            at = first + index * FAN_OUT ** (level - 1)
            if lower is not None and level > 1:
                walk(lower, level - 1, at)
            elif lower is not None:
                target.seek(at * BLOCK)
                target.write(slot("blocks", BLOCK, lower))

    target.truncate(backup["sizeBytes"])
    if any(bytes.fromhex(backup["top"]["hash"])):
        walk(bytes.fromhex(backup["top"]["place"]), levels, 0)
    target.flush()
    os.fsync(target.fileno())


parser = argparse.ArgumentParser(description=__doc__)
trust = parser.add_mutually_exclusive_group(required=True)
trust.add_argument("--key", help="the recovery file, or a file with its key")
trust.add_argument("--unverified", action="store_true", help="without a key: trust the repository")
parser.add_argument("repository", type=pathlib.Path, help="the repository's folder")
parser.add_argument("backup", nargs="?", default="", help="id or digest, or its first digits")
parser.add_argument("file", nargs="?", help="file to write")
options = parser.parse_intermixed_args()

backups = {}
for name, _ in files("backups/*"):
    try:
        record = json.loads(content(name))
        if record.get("version") != 1:
            raise ValueError(f"{name} has another format version: use the END that wrote it")
        if any(text.startswith(options.backup) for text in (name[8:], record["digest"])):
            backups[name[8:]] = record
    except (Damaged, OSError, ValueError) as why:
        print(why, file=sys.stderr)
digests = {backup["digest"] for backup in backups.values()}
if not backups:
    sys.exit("No backup was found. Is this the right folder, the right key and the right id?")
elif options.file is None:
    for name, backup in sorted(backups.items(), key=lambda item: item[1]["snapshot"]["takenMs"]):
        about = [backup["digest"], backup["volume"]["name"], backup["snapshot"]["name"]]
        print(ascii(" ".join([name, *about]))[1:-1], int(backup["sizeBytes"]), "bytes")
elif len(digests) > 1:
    sys.exit(f"{len(backups)} backups match {options.backup}: write more digits.")
elif os.path.lexists(options.file):
    sys.exit(f"{options.file} exists: choose another name.")
else:
    run(["zstd", "--version"], b"")  # If zstd is missing, stop before the file is made.
    try:
        with open(os.open(options.file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as image:
            restore(next(iter(backups.values())), image)
    except (Damaged, OSError) as why:
        sys.exit(f"{why}. {options.file} is incomplete.")
    print(options.file, "is restored,", "but NOT verified" if options.key is None else "and verified")
