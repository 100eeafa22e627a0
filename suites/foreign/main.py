"""Run by `cargo xtask foreign`: main.py PROGRAM tooz|plain|secure FAULTS SEED."""

import contextlib
import ctypes
import os
import pathlib
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import time

import psutil

import failover
from members import Cluster, background, kill

PR_SET_CHILD_SUBREAPER = 36


def main(program, what, faults, seed):
    folder = tempfile.mkdtemp(prefix=f"quorate-{what}-")
    shutil.copy(program, f"{folder}/quorate")
    os.chdir(folder)
    os.environ.update(HOME=folder, no_proxy="*")
    if os.getuid() == 0:
        # PostgreSQL refuses to run as root.
        nobody = pwd.getpwnam("nobody")
        os.chown(folder, nobody.pw_uid, nobody.pw_gid)
        os.setgroups([])
        os.setgid(nobody.pw_gid)
        os.setuid(nobody.pw_uid)
    # Patroni detaches its servers. This way they stay our descendants, and end with us.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    background(reap_servers)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        store = Cluster(secure=what == "secure")
        if what == "tooz":
            os.environ["TOOZ_TEST_URL"] = f"etcd3+http://{store.endpoints[0]}"
            subprocess.run([sys.executable, "-m", "unittest", "tooz.tests.test_coordination"], check=True)
        else:
            failover.run(store, int(faults), int(seed))
    except BaseException:
        print(f"{what} has failed with seed {seed}; the logs are in {folder}", file=sys.stderr)
        raise
    finally:
        while descendants := psutil.Process().children(recursive=True):
            kill(descendants)
        free_shared_memory()
    shutil.rmtree(folder)


def free_shared_memory():
    """A server that is killed leaves its segment, which the seventh line of its PID file names."""
    for file in pathlib.Path().glob("*/postmaster.pid"):
        for line in file.read_text().splitlines()[6:7]:
            subprocess.run(["ipcrm", "-m", *line.split()[1:]], check=False)


def reap_servers():
    """Patroni takes a server that has ended and is not waited for to be running."""
    while True:
        for child in psutil.Process().children():
            with contextlib.suppress(psutil.Error, ChildProcessError):
                if child.name() == "postgres":
                    os.waitpid(child.pid, os.WNOHANG)
        time.sleep(1)


main(*sys.argv[1:])
