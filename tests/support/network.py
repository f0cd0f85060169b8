"""A network of one's own, for tests of what names fixed ports, and all addresses."""

import ctypes
import fcntl
import os
import socket
import struct
import unittest
from pathlib import Path


def leave() -> None:
    """Takes this process out of the machine's network: ports are free, and nobody else is there."""
    try:
        _unshare()
    except OSError as error:
        reason = f"all tests of this file need root or user namespaces: {error}"
        raise unittest.SkipTest(reason) from error
    get_flags, set_flags, is_up = 0x8913, 0x8914, 1
    with socket.socket() as any_socket:
        asked = struct.pack("16sh14x", b"lo", 0)
        (flags,) = struct.unpack("16xh14x", fcntl.ioctl(any_socket, get_flags, asked))
        fcntl.ioctl(any_socket, set_flags, struct.pack("16sh14x", b"lo", flags | is_up))


def _unshare():
    new_user, new_network = 0x10000000, 0x40000000
    user, group = os.geteuid(), os.getegid()
    unshare = ctypes.CDLL(None, use_errno=True).unshare
    # This succeeds for root, and for a process that has its user namespace from an earlier call.
    if unshare(new_network):
        if unshare(new_network | new_user):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        # Without these maps, Xvfb fails.
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
        Path("/proc/self/gid_map").write_text(f"{group} {group} 1")
    if user:
        # For port 443. The setting applies only to the new network.
        Path("/proc/sys/net/ipv4/ip_unprivileged_port_start").write_text("0")
